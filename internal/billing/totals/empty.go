package totals

// IsEmpty reports whether the store is known to have no usage.
func (s *Store) IsEmpty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.loaded && len(s.runs) == 0
}
