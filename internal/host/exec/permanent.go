package exec

// Permanent serves machine.IsPermanent.
func (s *scoped) Permanent() bool {
	return s.name != nil && s.t.control != nil && s.t.control.Policy.Permanent.Covers(s.name)
}
