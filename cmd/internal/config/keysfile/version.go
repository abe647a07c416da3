package keysfile

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// Version is a keys file as it was at one time.
type Version struct {
	Keys []keyring.Key
	// Withdrawn has the keys that pending withdrawals have suspended, and nil for those that they have revoked.
	Withdrawn map[string]*keyring.Key

	listed []keyring.Key // before any such withdrawals
	text   []byte
}

// Open reads a keys file. One that does not exist has no keys.
func Open(path string) (*Version, error) {
	text, err := read(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return decode(path, text)
}

func decode(path string, text []byte) (*Version, error) {
	pending, err := Pending(path)
	if err != nil {
		return nil, err
	}
	v := &Version{text: text}
	if v.Keys, err = parse(path, text); err != nil {
		return nil, err
	}
	v.withdraw(pending)
	return v, nil
}

// Find returns one key of a file, or nil if the file lacks it or does not exist. It parses only a file that may list the key.
func Find(path, id string) (*keyring.Key, error) {
	text, err := read(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	mayEncode := bytes.ContainsAny(text, `\!`) // by an escape or a tag
	if !mayEncode && !bytes.Contains(text, []byte(id)) {
		return nil, nil //nolint:nilnil // no key is no error
	}
	v, err := decode(path, text)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(v.Keys, func(k keyring.Key) bool { return k.ID == id }); i >= 0 {
		return &v.Keys[i], nil
	}
	return nil, nil //nolint:nilnil // no key is no error
}

// Used returns the file's marks.
func (v *Version) Used() Marks {
	marks := Marks{}
	var doc yaml.Node
	if bytes.Contains(v.text, []byte(marksName)) && yaml.Unmarshal(v.text, &doc) == nil && len(doc.Content) > 0 {
		marks = readMarks(doc.Content[0])
	}
	marks.addTokens(v.Keys)
	marks.addTokens(v.listed)
	for id, k := range v.Withdrawn {
		if k == nil {
			marks[MarkOfID(id)] = true
		}
	}
	return marks
}

// Copy returns the text for a copy of the file, in which the given keys replace those of the same ID, and a nil key removes
// one. It keeps the marks, and unless a key differs also the comments.
func (v *Version) Copy(changed map[string]*keyring.Key) []byte {
	differs, marks := len(v.Withdrawn) > 0, v.Used()
	var entries strings.Builder
	for _, k := range v.Keys {
		next, isChanged := changed[k.ID]
		switch {
		case !isChanged:
			entries.WriteString(Entry(k))
		case next == nil:
			differs, marks[MarkOfID(k.ID)] = true, true
		default:
			differs = differs || Entry(*next) != Entry(k)
			entries.WriteString(Entry(*next))
		}
	}
	if !differs {
		return v.text
	}
	text := "keys:\n" + entries.String()
	if entries.Len() == 0 {
		text = "keys: []\n"
	}
	if len(marks) > 0 {
		text = marksName + ": &rhumb-used |\n  " + strings.Join(slices.Sorted(maps.Keys(marks)), "\n  ") + "\n" + text
	}
	return []byte(text)
}
