package local

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host/exec"
)

// Amounts are cost units.
const (
	instalment = 1 << 14 // of a debt, for each slot in which its key has a request
	maxDebt    = 1 << 22

	// defragmentCost stands for the checkpoint and the compaction of files, which no slot measures.
	defragmentCost = 1 << 16

	// maxPayers bounds one generation of debts.payers. A key may begin to use as many keyspaces in an hour.
	maxPayers = 1 << 16
)

// debts charges client keys for the work that a group does after it has answered them.
//
// A short request can delete a million keys, whose tombstones later slots write. Those slots have
// no request to charge, so:
//
//  1. A keyspace's payer is the key whose request last changed its size. It stays the payer while the
//     keyspace has a backlog, so that other writers do not inherit that.
//  2. Each step of background work in the keyspace adds its cost to the payer's debt. The parts of
//     transactions name their own client.
//  3. The key's next requests pay the debt in instalments, as extra work. They then yield to other
//     clients, but a long compaction does not shut its client out.
//
// No result depends on debts, and a restart forgets them.
type debts struct {
	seq           uint64                   // of the present slot
	byClient      map[auth.PublicKey]*debt // at most one for each key that has had a request executed
	payers, older map[uint64]payer         // by the start of a keyspace's hash; each at most maxPayers
}

type debt struct {
	units  int
	paidIn uint64 // the slot of the last instalment
}

type payer struct {
	*debt
	billedIn uint64 // the slot of the keyspace's last expensive step
}

func (d *debts) of(client auth.PublicKey) *debt {
	if d.byClient[client] == nil {
		d.byClient[client] = &debt{}
	}
	return d.byClient[client]
}

// add leaves out what a plain operation may cost, which the request has paid in advance.
func (d *debt) add(units int) { d.units = min(d.units+exec.ExtraWork(units, 1, 0), maxDebt) }

func (d *debts) payerOf(keyspace wire.Digest) payer {
	id := binary.BigEndian.Uint64(keyspace[:])
	if p, ok := d.payers[id]; ok {
		return p
	}
	return d.older[id]
}

func (d *debts) setPayer(keyspace wire.Digest, p payer) {
	if len(d.payers) == maxPayers {
		d.payers, d.older = map[uint64]payer{}, d.payers
	}
	d.payers[binary.BigEndian.Uint64(keyspace[:])] = p
}

// bill charges for a step of deferred work.
func (d *debts) bill(w *exec.DeferredWork) {
	if w.Keyspace == nil {
		d.of(w.Client).add(w.Cost)
		return
	}
	if exec.ExtraWork(w.Cost, 1, 0) == 0 {
		return
	}
	hash := sha256.Sum256(w.Keyspace)
	if p := d.payerOf(hash); p.debt != nil {
		p.add(w.Cost)
		d.setPayer(hash, payer{p.debt, d.seq})
	}
}

// afterRequest notes what a request has done to its keyspace, and returns the instalment that it pays.
func (d *debts) afterRequest(u *exec.Use) (units int) {
	if !u.Metered {
		return 0
	}
	own := d.of(u.Client)
	if p := d.payerOf(u.Hash); u.Resized && p.debt != own && p.billedIn != d.seq {
		d.setPayer(u.Hash, payer{debt: own})
	}
	if u.Reclaims {
		own.add(defragmentCost)
	}
	if own.paidIn != d.seq {
		units = min(own.units, instalment)
		own.units, own.paidIn = own.units-units, d.seq
	}
	return units
}

// executed applies a slot's report in the order of its execution, and calls pay with each request's instalment.
func (d *debts) executed(seq uint64, r *exec.Report, pay func(u *exec.Use, units int)) {
	d.seq = seq
	deferred := r.Deferred
	for i := 0; ; i++ {
		for ; len(deferred) > 0 && deferred[0].After == i; deferred = deferred[1:] {
			d.bill(&deferred[0])
		}
		if i == len(r.Uses) {
			return
		}
		pay(&r.Uses[i], d.afterRequest(&r.Uses[i]))
	}
}
