package prefix

import "time"

// RecentText estimates the text that is in use in a pod's cache. Each text counts once, however many prompts contain it,
// and fades from the time at which it was last sent. Times are whole seconds, like the ages in a [Match]. The zero value holds no text.
type RecentText struct{ bytes Fading }

// Add records a prompt of promptBytes, of which the pod was sent the part m before.
func (r *RecentText) Add(now time.Time, m Match, promptBytes int) {
	counted := faded(float64(m.Head.Bytes), m.Head.Age) + m.fadedTail()
	r.bytes.Add(now.Truncate(time.Second), float64(promptBytes)-counted)
}

// Besides returns the bytes of recent text, without the part of own that no other request has sent since.
func (r *RecentText) Besides(now time.Time, own Match) int {
	return max(0, int(r.bytes.Value(now.Truncate(time.Second))-own.fadedTail()))
}

// fadedTail returns how much the matched text after the head still counts in its pod's [RecentText].
func (m *Match) fadedTail() float64 { return faded(float64(m.Whole.Bytes-m.Head.Bytes), m.Whole.Age) }
