package answer

// Finishing reports whether the response is about to end; see [resume.Session.Finishing].
func (e *Events) Finishing() bool { return e.session.Finishing() }
