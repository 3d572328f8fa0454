// Package fields changes one field of any Go value, so that a simulated liar needs no
// rule for each kind of message. It uses reflection, and is deterministic: every
// decision comes from a Chooser, and it ignores maps.
//
// Source: Winter et al., "ByzzFuzz", OOPSLA'23 (small-scope mutations).
package fields
