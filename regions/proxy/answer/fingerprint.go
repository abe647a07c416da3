package answer

import (
	"bytes"
	"slices"
)

// lastChunk restores the member "system_fingerprint" of a stream whose usage chunk is hidden. vLLM puts it into the
// chunk that finishes a choice or, if it is asked for usage, into the usage chunk that follows at once. So the
// finishing chunk waits for the next event.
type lastChunk struct {
	unfinished int    // choices that have yet to finish; 0 if no chunk is to wait
	held       []byte // the chunk that finished the last choice
}

// pass returns the output for an event of the pod, given out, which is what the client would otherwise get.
// Generated text cannot match the members that it looks for, because its quotes are escaped.
func (c *lastChunk) pass(event, out []byte) []byte {
	const key = `"system_fingerprint":"`
	if c.held == nil {
		if c.unfinished == 0 || len(out) == 0 || !bytes.Contains(event, []byte(`"finish_reason":"`)) {
			return out
		}
		if c.unfinished--; c.unfinished > 0 || bytes.Contains(out, []byte(key)) {
			return out
		}
		c.held = bytes.Clone(out)
		return nil
	}
	held := c.release()
	_, rest, _ := bytes.Cut(event, []byte(key))
	value, _, found := bytes.Cut(rest, []byte(`"`))
	if end := bytes.LastIndexByte(held, '}'); found && end > 0 && len(out) == 0 && !bytes.Contains(value, []byte(`\`)) {
		return slices.Concat(held[:end], []byte(","+key), value, []byte(`"`), held[end:])
	}
	return append(held, out...)
}

// release returns the chunk that is waiting, if any, for a stream that has no next event.
func (c *lastChunk) release() []byte {
	held := c.held
	c.held = nil
	return held
}
