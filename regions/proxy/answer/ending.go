package answer

// Finishing implements [Answer].
func (e *Events) Finishing() bool { return e.session.Finishing() }

// Finishing implements [Answer].
func (*Object) Finishing() bool { return false }

// Finishing implements [Answer].
func (*Calls) Finishing() bool { return false }

// Finishing implements [Answer].
func (*relay) Finishing() bool { return false }

// Finishing implements [Answer].
func (*lines) Finishing() bool { return false }

// Complete implements [Answer]. The client gets nothing before the end.
func (*Object) Complete() bool { return false }

// Complete implements [Answer]. Only its status ends a gRPC stream.
func (*Calls) Complete() bool { return false }

// Failed implements [Answer].
func (e *Events) Failed() bool { return e.failed }

// Failed implements [Answer]. A stream of unknown format may continue after an error, and has then not failed.
func (r *relay) Failed() bool { return r.progress.failed }

// Failed implements [Answer].
func (l *lines) Failed() bool { return l.failed }

// Failed implements [Answer]. An error becomes the response's status; see [Object.Failure].
func (*Object) Failed() bool { return false }

// Failed implements [Answer]. An error concerns one request of the stream, or is in its status.
func (*Calls) Failed() bool { return false }

// isEndMarker reports whether an event's data tells clients that the response is whole. After an error it is dropped, because a
// client that skips the error would stop reading there.
func isEndMarker(data []byte) bool { return string(data) == "[DONE]" }
