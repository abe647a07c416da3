package ticket

const (
	// windowMillis is the length in milliseconds of the windows into which used tickets are grouped
	// by issue time. Each window expires as a whole. At most ten are live, since issue times are
	// accepted over a range of 90 s (Lifetime plus maxSkew).
	windowMillis = 10_000
	// maxUsed is the maximum number of used tickets recorded per window: 5,000 a
	// second, in about 1 MB.
	maxUsed = 50_000
	// reservePerKey is the number of tickets that an API key may have in a window even if the
	// window is full, so that one key cannot lock out the others.
	reservePerKey = 500
)

// replayCache records used tickets until they expire. Times are Unix milliseconds.
type replayCache struct {
	limit, reserve int
	notBefore      int64             // tickets issued earlier may have been used and forgotten
	windows        map[int64]*window // by end time
}

type window struct {
	ids    map[[idSize]byte]struct{}
	perKey map[string]int
}

// expire drops the windows that ended at or before the time oldest. Their tickets stay invalid even
// if the clock is set back.
func (c *replayCache) expire(oldest int64) {
	for end := range c.windows {
		if end <= oldest {
			delete(c.windows, end)
			c.notBefore = max(c.notBefore, end)
		}
	}
}

// add records a ticket, or returns why it cannot be used.
func (c *replayCache) add(id [idSize]byte, key string, issued int64) error {
	if issued < c.notBefore {
		return errEarly
	}
	if c.windows == nil {
		c.windows = map[int64]*window{}
	}
	end := (issued/windowMillis + 1) * windowMillis
	w := c.windows[end]
	if w == nil {
		w = &window{ids: map[[idSize]byte]struct{}{}, perKey: map[string]int{}}
		c.windows[end] = w
	}
	if _, used := w.ids[id]; used {
		return errUsed
	}
	if len(w.ids) >= c.limit && w.perKey[key] >= c.reserve {
		return errFull
	}
	w.ids[id] = struct{}{}
	w.perKey[key]++
	return nil
}
