package exec

import "github.com/tagma-db/tagma/internal/cluster/protocol"

// Protocol returns the protocol version under which the next slot executes.
func (x *Executor) Protocol() int { return max(protocol.Oldest, x.Founded, x.state.protocol) }

// Has reports whether the next slot has a feature.
func (x *Executor) Has(f protocol.Feature) bool { return protocol.Has(x.Protocol(), f) }

// has reports whether the batch has a feature. A slot that upgrades the group keeps the older version.
func (t *tracked) has(f protocol.Feature) bool { return protocol.Has(t.version, f) }
