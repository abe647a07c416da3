package prefix

// pageSize is the number of entries that are allocated together, 4 KiB.
const pageSize = 512

// table holds the entries of an [Index]. A page is allocated when it is first written, so that a gateway that sees few
// distinct prompts stays small.
type table [indexSize / pageSize]*[pageSize]entry

// get returns the entry that a key selects.
func (t *table) get(key uint64) entry {
	if page := t[key%indexSize/pageSize]; page != nil {
		return page[key%pageSize]
	}
	return entry{}
}

// writable is like get for an entry that is to be changed.
func (t *table) writable(key uint64) *entry {
	page := &t[key%indexSize/pageSize]
	if *page == nil {
		*page = new([pageSize]entry)
	}
	return &(*page)[key%pageSize]
}
