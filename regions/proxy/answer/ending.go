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
