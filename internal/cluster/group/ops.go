package group

import (
	"bytes"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Execute runs a control.Op of a principal that Admits has accepted.
func (s *State) Execute(e *Env, principal auth.PublicKey, raw []byte) []byte {
	op, err := s.decode(e, raw)
	if _, ok := op.(*control.GetPolicy); ok {
		return codec.Encode(&control.Result{Version: s.Policy.Number, Slot: e.Seq})
	}
	d := s.edit(e)
	if w, ok := op.(*control.Witness); ok {
		s.witness(e, d, principal, w)
	} else if b, ok := op.(*control.Backup); ok {
		err = s.backUp(d, principal, b)
	} else if err == nil && s.Group != 0 {
		err = errors.New("only group 0 keeps the directory")
	} else {
		switch op := op.(type) {
		case *control.Submit:
			if err = s.submit(e, d, &op.Proposal); err == nil && s.needsConfirmations(e, op) {
				d.RequireConfirmations()
			}
		case *control.Enable:
			err = s.enable(e, d, op)
		case *control.BackedUp:
			err = s.recordBackup(e, d, principal, op)
		case *control.RestoreEnded:
			err = d.EndRestore(principal, op.ID, op.Cancelled)
		case *control.SteerRestore:
			err = d.SteerRestore(principal, op.ID, op.Action)
		case *control.Attest:
			err = d.Attest(principal, &op.Attestation, e.Verifier)
		case *control.Renew:
			var rotation *directory.Rotation
			if rotation, err = d.OpenRenewal(s.cluster, &op.Renewal, e.Verifier); err == nil {
				err = s.rotate(e, d, rotation)
			}
		}
	}
	s.syncDirectory(e, d)
	result := control.Result{Version: s.Summary.Directory.Version, Slot: e.Seq}
	if err != nil {
		result.Refusal = err.Error()
	}
	return codec.Encode(&result)
}

// Read answers an operation that needs no ordering, and anything else with nil.
func (s *State) Read(raw []byte) []byte {
	if s.Group != 0 || !bytes.Equal(raw, control.EncodeOp(0, &control.Version{})) {
		return nil
	}
	return codec.Encode(&control.Result{Version: s.Summary.Directory.Version})
}

// Change runs a change of members in the form of protocol 1.
func (s *State) Change(e *Env, raw []byte) error {
	c, err := placement.Open(s.cluster, raw, e.Verifier)
	switch {
	case err != nil:
		return err
	case s.Group != 0:
		return errors.New("only group 0 accepts this form of change")
	case s.closing != 0:
		return errors.New("another change was decided on at the same moment")
	}
	d := s.edit(e)
	if s.has(protocol.Convictions) {
		if rotation := d.OwnRotation(c); rotation != nil {
			return s.rotate(e, d, rotation)
		}
	}
	if err = d.Change(c); err == nil {
		s.setOrders(e, d.Group(0).Orders)
		s.closeEpoch()
		s.syncDirectory(e, d)
	}
	return err
}

// Admits reports whether a key may use the cluster keyspace. Operations there prove
// their own authority, so this only keeps strangers from using up sessions.
func (s *State) Admits(e *Env, key auth.PublicKey) bool {
	switch {
	case s.Policy.Client(key) != nil || slices.Contains(e.Epoch.Config.Members, key) || s.Learner(key):
		return true
	case s.Group != 0:
		return slices.Contains(s.Policy.Operators, key)
	case s.founding != nil:
		return (&directory.Head{Operators: s.founding.Operators}).IsOperator(key) ||
			slices.ContainsFunc(s.founding.Nodes, func(n directory.Identity) bool { return n.Key == key })
	}
	use := s.edit(e).Key(key)
	return use.Role != directory.Unknown && !use.Retired
}

// syncDirectory commits the directory. Group 0 needs no witnesses to hear from it, so
// its status, policy and orders are exchanged here until neither side has news.
func (s *State) syncDirectory(e *Env, d *directory.Directory) {
	for s.Group == 0 {
		d.Report(0, s.Status)
		stamp, rows := d.Commit()
		if rows == nil {
			return
		}
		s.Summary.Directory = stamp
		s.restoreBy = d.RestoreDeadline()
		s.publish()
		if policy := d.ChangedPolicy(rows); policy != nil {
			s.setPolicy(e, policy)
		}
		if o := d.Group(0).Orders; o.Number > s.Orders.Number {
			s.setOrders(e, o)
		}
	}
}
