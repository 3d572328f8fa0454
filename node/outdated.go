package node

import (
	"log/slog"
	"sync"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/transport"
)

// allowProtocol refuses a program that lacks the protocol version in force. It could not decode the
// routes and results of that version, and so would wait for its timeouts, or misread them.
// Nodes are exempt: one with an older build has no seat, and would take the refusal for a change of its peers' keys.
func (p *peers) allowProtocol(key transport.Key, version int) bool {
	if version >= protocol.Newest {
		return true
	}
	p.mu.Lock()
	dir, isNode := p.listed.dir, p.current()[key] != nil || p.listed.nodes.find(key) != nil
	p.mu.Unlock()
	if isNode {
		return true
	}
	refused := version < dir.Protocol()
	p.outdated.note(p.log, outdatedProgram{key, refused})
	return !refused
}

// serves reports whether an accepted link may stay.
func (p *peers) serves(l *transport.Link) bool {
	return p.allow(l.Key()) && p.allowProtocol(l.Key(), l.Protocol())
}

// outdatedProgram is a key that has connected with a build before the newest protocol version.
type outdatedProgram struct {
	key     auth.PublicKey
	refused bool
}

// outdatedLog tells operators which programs to rebuild. It is safe for concurrent use.
type outdatedLog struct {
	logged sync.Map // has each outdatedProgram so far, and so at most two entries for a key that was allowed
}

func (o *outdatedLog) note(log *slog.Logger, x outdatedProgram) {
	switch _, repeated := o.logged.LoadOrStore(x, true); {
	case repeated:
	case x.refused:
		log.Warn("refusing a program of an older release", "key", x.key.String(),
			"next", "rebuild or update the programs that use this key; `tagma client ls` names it")
	default:
		log.Info("serving a program of an older release", "key", x.key.String(),
			"next", "rebuild or update the programs that use this key before `tagma upgrade --yes`")
	}
}
