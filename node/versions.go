package node

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/base/release"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/server/fingerprint"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// ErrOtherVersion is wrapped by the error of a node whose data directory, or
// whose group, needs another build of Tagma.
var ErrOtherVersion = protocol.ErrOtherVersion

// versions is a node's part in an upgrade: it reports what the build supports,
// consents to an operator's order, and keeps FORMAT from falling behind the state.
// The loop lock guards it.
type versions struct {
	dir       string
	signer    auth.Signer
	operators []auth.PublicKey
	log       *slog.Logger
	active    int    // version that was last logged
	required  int    // version that FORMAT requires
	refused   string // why it last failed to support an upgrade
}

// observe notes the version of the executed state. A new member learns of an
// earlier upgrade only this way.
func (v *versions) observe(active int) error {
	if active > v.active {
		v.active = active
		v.log.Info("protocol version in force", "version", active)
	}
	return v.require(active)
}

func (v *versions) require(version int) error {
	if version <= v.required {
		return nil
	}
	if err := files.Require(v.dir, datadir.ThisBuild(version)); err != nil {
		return fmt.Errorf("cannot record protocol version %d: %w", version, err)
	}
	v.required = version
	v.log.Info("older builds can no longer open the data directory", "protocol", version)
	return nil
}

// prepare marks the data directory for an upgrade that this build supports.
func (v *versions) prepare(u protocol.Upgrade) error {
	if u.Version <= protocol.Oldest || u.Version > protocol.Newest {
		return fmt.Errorf("its build supports only protocol version %d", protocol.Newest)
	}
	if u != datadir.ThisBuild(u.Version) {
		return fmt.Errorf("its build computes different state roots for protocol version %d", u.Version)
	}
	return v.require(u.Version)
}

// support is multihost.Options.Require. It logs each cause of failure once.
func (v *versions) support(u protocol.Upgrade) bool {
	err := v.prepare(u)
	if err != nil && err.Error() != v.refused {
		v.refused = err.Error()
		v.log.Error("this node cannot take part in the cluster's upgrade, and gets no new seats", "protocol", u.Version, "cause", err)
	}
	return err == nil
}

// answer returns the node's status for a query or an order, and nil for anything else.
func (v *versions) answer(cfg *pbft.Config, h *host.Host, op []byte) []byte {
	status := protocol.Status{Active: h.Protocol(), Fingerprints: fingerprint.All(), Build: buildName()}
	if s := h.Plane().State(); s != nil {
		status.LastCommand = s.LastCommand(h.Plane().Env())
	}
	if string(op) != protocol.Query {
		var err error
		if status.Consent, err = v.consent(cfg, h.Plane(), op); errors.Is(err, wire.ErrMalformed) {
			return nil
		} else if err != nil {
			status.Refusal = err.Error()
		}
	}
	return status.Encode()
}

// consent signs the upgrade that the operators have ordered: protocol 2 by a founder's
// order, and later versions by a proposal that group 0 would execute now.
func (v *versions) consent(cfg *pbft.Config, plane host.Plane, order []byte) ([]byte, error) {
	group := protocol.Group{Cluster: cfg.Cluster, ID: cfg.Group, Epoch: cfg.Epoch, Operators: v.operators}
	upgrade, err := group.OpenOrder(order, auth.Ed25519{})
	if _, tag := control.PeekOp(order); tag == control.TagEnable && plane.State() != nil {
		upgrade, err = plane.State().OpenOrder(plane.Env(), order, time.Now().UnixMilli())
	}
	if err == nil {
		err = v.prepare(upgrade)
	}
	if err != nil {
		return nil, err
	}
	return group.Consent(upgrade, v.signer), nil
}

// buildName is the release of Tagma in the running program, with that program's commit.
var buildName = sync.OnceValue(release.Running().String)

func (r *replica) query(op []byte) []byte {
	switch string(op) {
	case machineid.Query:
		return r.node.machine.answer
	case machineid.ResetQuery:
		return machineid.ResetAnswer(r.node.o.Machine)
	}
	return r.node.versions.answer(r.cfg, r.host, op)
}
