package group

import (
	"bytes"
	"errors"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Preparing returns the version of an upgrade that group 0 has started and that is not
// in force yet, and otherwise 0. Every correct member supports that version.
func (s *State) Preparing(e *Env) int {
	if s.Group != 0 || s.founding != nil {
		return 0
	}
	if u := directory.Edit(e.Control, e.Time).Upgrade(); u != nil && u.Version > s.Policy.Protocol {
		return u.Version
	}
	return 0
}

// decode reads an operation. One that an older member might not know is malformed, as
// it is to that member: any other answer would let a client split a group of mixed builds.
func (s *State) decode(e *Env, raw []byte) (control.Op, error) {
	op, err := control.DecodeOp(s.Group, raw)
	if err != nil {
		return nil, err
	}
	known := protocol.Has(max(protocol.Directory.Since(), e.Protocol, s.Policy.Protocol, s.Preparing(e)), op.Feature())
	if x, ok := op.(*control.Enable); ok {
		known = s.Group == 0 && consented(e, x)
	}
	if !known {
		return nil, wire.ErrMalformed
	}
	return op, nil
}

// consented reports whether every member has consented to a version that this build has.
func consented(e *Env, x *control.Enable) bool {
	cfg, u := e.Epoch.Config, x.Upgrade().Upgrade
	if !protocol.Has(u.Version, protocol.ProposedUpgrades) || u.Version > protocol.Newest || len(x.Consents) != len(cfg.Members) {
		return false
	}
	members := protocol.Group{Cluster: cfg.Cluster, ID: cfg.Group, Epoch: cfg.Epoch, Members: cfg.Members}
	for seat, consent := range x.Consents {
		if !members.VerifyConsent(u, seat, consent, e.Verifier) {
			return false
		}
	}
	return true
}

// LastCommand returns what the next proposal must name. It is zero except in group 0.
func (s *State) LastCommand(e *Env) wire.Digest {
	if s.Group != 0 || s.founding != nil {
		return wire.Digest{}
	}
	return directory.Edit(e.Control, e.Time).Head().LastCommand
}

// OpenOrder returns the upgrade to which an Enable asks a member to consent, if group 0
// would execute it now with all consents. The error is wire.ErrMalformed for anything else.
func (s *State) OpenOrder(e *Env, raw []byte, now int64) (protocol.Upgrade, error) {
	op, _ := control.DecodeOp(s.Group, raw)
	x, ok := op.(*control.Enable)
	if !ok || s.Group != 0 {
		return protocol.Upgrade{}, wire.ErrMalformed
	}
	u, err := x.Upgrade().Upgrade, s.mayEnable(e, x, now)
	if err == nil && u.Machine != 0 && s.founding == nil { // a consent would shut out programs for nothing
		err = directory.Edit(e.Control, e.Time).CheckMachineUpgrade(u)
	}
	return u, err
}

func (s *State) mayEnable(e *Env, x *control.Enable, now int64) error {
	if s.founding != nil {
		return x.Proposal.Check(s.cluster, &directory.Head{Operators: s.founding.Operators, Threshold: s.founding.Threshold}, now, e.Verifier)
	}
	if s.closing != 0 || s.Orders.Step.Pending() { // the next members have not consented
		return errors.New("group 0 is changing a member; try again when `tagma group ls` shows no change")
	}
	return x.Proposal.Check(s.cluster, directory.Edit(e.Control, e.Time).Head(), now, e.Verifier)
}

func (s *State) enable(e *Env, d *directory.Directory, x *control.Enable) error {
	if err := s.mayEnable(e, x, e.Present); err != nil {
		return err
	}
	return d.Submit(s.cluster, &x.Proposal, e.Present, e.Verifier)
}

func (s *State) submit(e *Env, d *directory.Directory, p *directory.Proposal) error {
	if directory.UpgradeOf(p.Command) != nil {
		return errors.New("an upgrade needs the consent of every member of group 0; submit it with `tagma proposal submit`")
	}
	return d.Submit(s.cluster, p, e.Present, e.Verifier)
}

// upgradeOpen is State.open for the statements about an upgrade.
func upgradeOpen(d *directory.Directory, st *control.Statement) bool {
	u := d.Upgrade()
	if u == nil || st.Number != u.Number() {
		return false
	}
	if st.Topic == control.TopicActivate {
		return st.ID == 0 && d.Upgrading()
	}
	n := d.Node(int(min(st.ID, directory.MaxNodes)))
	return n != nil && bytes.Equal(st.Value, n.Key[:]) && !d.Supports(n)
}
