package local

import (
	"bytes"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/attribution"
)

// maxCounted bounds Traffic.ByPosition.
const maxCounted = 4096

// Traffic counts the operations that a replica has run, ordered or not. Expensive ones count
// as several. It is local to the replica, and no result depends on it.
type Traffic struct {
	Total      int64
	ByPosition map[uint64]int64 // of the first maxCounted positions that had any
}

func (t *Traffic) count(keyspace wire.Digest, operations uint64, cost int) {
	position := uint64(binary.BigEndian.Uint32(keyspace[:]))
	work := max(int64(operations), int64(cost/attribution.OperationCost))
	if t.ByPosition == nil {
		t.ByPosition = map[uint64]int64{}
	}
	if t.Total += work; len(t.ByPosition) < maxCounted || t.ByPosition[position] > 0 {
		t.ByPosition[position] += work
	}
}

// Accounts counts what a replica does for its clients, and tells its node. The zero value tells nobody.
type Accounts struct {
	onWork    func(auth.PublicKey, int)
	onUse     func(attribution.Use)
	onLimit   func(control.Limit, auth.PublicKey)
	contended func(auth.PublicKey) bool

	orderedOps, readOps uint64 // see Operations
	traffic             Traffic
}

// OnWork names the function that is told of each client's extra work, in cost units, after its slot or read.
func (a *Accounts) OnWork(charge func(client auth.PublicKey, units int)) { a.onWork = charge }

// Charge reports a client's extra work.
func (a *Accounts) Charge(client auth.PublicKey, units int) {
	if units > 0 && a.onWork != nil {
		a.onWork(client, units)
	}
}

// OnUse names the function that is told of each request and read that the machine has run.
func (a *Accounts) OnUse(used func(attribution.Use)) { a.onUse = used }

// ReportUse tells that function, if there is one.
func (a *Accounts) ReportUse(u attribution.Use) {
	if a.onUse != nil {
		a.onUse(u)
	}
}

// OnLimit names the function that is told whenever a client reaches a limit.
func (a *Accounts) OnLimit(reached func(control.Limit, auth.PublicKey)) { a.onLimit = reached }

// Reached reports that a client has reached a limit.
func (a *Accounts) Reached(limit control.Limit, client auth.PublicKey) {
	if a.onLimit != nil {
		a.onLimit(limit, client)
	}
}

// SetContention names the function that says whether a client shares the node with others.
func (a *Accounts) SetContention(contended func(client auth.PublicKey) bool) { a.contended = contended }

// Contended reports whether a client is known to share the node with others.
func (a *Accounts) Contended(client auth.PublicKey) bool {
	return a.contended != nil && a.contended(client)
}

// CountReads counts the operations that an unordered read has answered in the keyspace with a hash.
func (a *Accounts) CountReads(keyspace wire.Digest, operations uint64, cost int) {
	a.readOps += operations
	a.traffic.count(keyspace, operations, cost)
}

func (a *Accounts) countRequest(u *exec.Use) {
	if u.Operations > 0 {
		a.orderedOps += uint64(u.Operations)
		a.traffic.count(u.Hash, uint64(u.Operations), u.Cost)
	}
	if !bytes.Equal(u.Keyspace, pbft.ClusterKeyspace) {
		a.ReportUse(u.Use)
	}
}

// Operations counts the operations that the machine has run: those that were ordered, and reads that were not.
func (a *Accounts) Operations() (ordered, reads uint64) { return a.orderedOps, a.readOps }

// TakeTraffic returns what was counted since the last call.
func (a *Accounts) TakeTraffic() (t Traffic) {
	t, a.traffic = a.traffic, Traffic{}
	return t
}
