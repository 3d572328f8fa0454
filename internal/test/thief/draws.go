package thief

import (
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// Request is one operation for a keyspace.
type Request struct {
	Keyspace string
	Op       kv.Op
}

// kind draws an operation of the type in package kv that has its name.
type kind struct {
	name string
	draw func(*Thief) kv.Op
}

// A test fails unless every operation is listed.
var kinds = []kind{
	{"Put", func(t *Thief) kv.Op { return t.Put() }},
	{"Range", func(t *Thief) kv.Op {
		op := t.Range()
		op.Part = t.Flip()
		return op
	}},
	{"DeleteRange", func(t *Thief) kv.Op { return t.Delete() }},
	{"Txn", func(t *Thief) kv.Op { return t.Txn() }},
	{"Compact", func(t *Thief) kv.Op { return kv.Compact{Revision: t.Revision()} }},
	{"Sweep", func(t *Thief) kv.Op { return kv.Sweep{Defragment: t.Flip()} }},
	{"Drop", func(t *Thief) kv.Op { return kv.Drop{Revision: Pick(t, 0, t.Revision()), Lock: t.Flip()} }},
	{"Skip", func(t *Thief) kv.Op { return kv.Skip{Revision: t.Revision() << 16} }},
	{"Replay", (*Thief).replay},
	{"Changes", func(t *Thief) kv.Op { return t.changes() }},
	{"KeyChanges", func(t *Thief) kv.Op { return kv.KeyChanges{Changes: t.changes(), Keys: t.Interval()} }},
	{"ChangeLog", func(t *Thief) kv.Op {
		return kv.ChangeLog{Keys: t.Interval(), From: kv.Position{Revision: 1}, To: t.Revision(), Count: 100, Bytes: 1 << 20, Writers: t.Flip()}
	}},
	{"Versions", func(t *Thief) kv.Op {
		first := kv.Versions{Key: t.Key(), Revision: Pick(t, 0, t.Revision())}
		return Pick(t, first, first, kv.Versions{Key: first.Key, From: t.position()})
	}},
	{"GetHistory", func(t *Thief) kv.Op {
		return kv.GetHistory{At: t.second(), Revisions: []int64{t.Revision()}, Final: t.Flip()}
	}},
	{"GetLimits", func(*Thief) kv.Op { return kv.GetLimits{} }},

	{"Grant", (*Thief).grant},
	{"Revoke", func(t *Thief) kv.Op { return kv.Revoke{ID: t.Lease()} }},
	{"KeepAlive", func(t *Thief) kv.Op { return kv.KeepAlive{ID: t.Lease()} }},
	{"TimeToLive", func(t *Thief) kv.Op { return kv.TimeToLive{ID: t.Lease(), Keys: t.Flip()} }},
	{"Leases", func(t *Thief) kv.Op { return kv.Leases{After: t.Lease() - 1} }},
	{"LeaseKeys", func(t *Thief) kv.Op { return kv.LeaseKeys{ID: t.Lease(), From: Pick(t, nil, t.Key())} }},
	{"TableLease", func(t *Thief) kv.Op {
		op := Pick[kv.Op](t, t.grant(), kv.Revoke{ID: t.Lease()}, kv.KeepAlive{ID: t.Lease()}, kv.TimeToLive{ID: t.Lease(), Keys: true})
		return kv.TableLease{Op: op, Route: t.Uint64(), Copy: t.Flip(), Origin: uint8(t.IntN(2))}
	}},

	{"Access", (*Thief).access},
	{"As", func(t *Thief) kv.Op {
		salt := Pick(t, [16]byte{}, kv.DelegatedSalt(), loginSecret)
		return kv.As{User: kv.Root, Salt: salt, Op: Pick[kv.Op](t, t.Txn(), t.access())}
	}},
	{"ShareLogin", func(t *Thief) kv.Op { return kv.ShareLogin{Key: t.Client.Key} }},
	{"TokenLogin", func(t *Thief) kv.Op { return kv.TokenLogin{Key: t.Client.Key} }},
	{"LoginChallenge", func(*Thief) kv.Op { return kv.LoginChallenge{} }},
	{"SingleUseLogin", (*Thief).login},

	{"InitShard", (*Thief).initShard},
	{"GetShard", func(*Thief) kv.Op { return kv.GetShard{} }},
	{"SetRetention", func(t *Thief) kv.Op { return kv.SetRetention{Millis: kv.MinHistory, Stream: t.Flip()} }},
	{"GetRetention", func(*Thief) kv.Op { return kv.GetRetention{} }},
	{"InShard", func(t *Thief) kv.Op {
		return Pick(t, kv.InShard{Op: t.Txn()}, kv.InShard{Op: Pick[kv.Op](t, t.access(), kv.Drop{}), EvenIfSplit: true})
	}},
	{"Scan", func(t *Thief) kv.Op {
		return kv.Scan{Op: Pick[kv.Op](t, t.Range(), kv.Barrier{Keys: t.Interval()}), Ticket: t.Int64N(2)}
	}},

	{"Prepare", func(t *Thief) kv.Op {
		return kv.Prepare{Part: t.FlatTxn(), Ticket: uint64(t.IntN(2)), MustHold: t.Flip()} // Draw adds the manifest
	}},
	{"Cancel", func(t *Thief) kv.Op { return kv.Cancel{Manifest: t.manifest(t.peer(), kv.Txn{}, kv.Txn{})} }},
	{"Queue", func(t *Thief) kv.Op { return t.queue(t.Flip()) }},
	{"InTurn", func(t *Thief) kv.Op {
		return kv.InTurn{Ticket: 1, Op: Pick[kv.Op](t, t.queue(false), kv.Txn{Then: []kv.Op{t.Put()}})}
	}},
	{"ReadPart", func(t *Thief) kv.Op {
		part := kv.Txn{Compares: t.compares(t.oneKey), Then: []kv.Op{kv.Range{Interval: t.oneKey()}}}
		return kv.ReadPart{Part: part, Since: Pick(t, 0, t.Revision())}
	}},
	{"Barrier", func(t *Thief) kv.Op { return kv.Barrier{Keys: t.Interval()} }},
	{"Pause", func(t *Thief) kv.Op { return kv.Pause{Token: 1, PartsOnly: t.Flip()} }},
}

// Kinds returns the number of different operations.
func Kinds() int { return len(kinds) }

// Draw returns the requests of one attempt at a time, in milliseconds. The first has the kind with some number, modulo Kinds.
// The others complete it, and then release what it holds, which a thief need not do.
func (t *Thief) Draw(number int, now int64) []Request {
	t.keyspace, t.now = Pick(t, t.Keyspaces...), now
	op := kinds[number%len(kinds)].draw(t)
	requests := []Request{{t.keyspace, op}}
	switch op := op.(type) {
	case kv.Prepare:
		peer, other := t.peer(), kv.Prepare{Part: Pick(t, kv.Txn{}, t.FlatTxn())}
		op.Manifest = t.manifest(peer, op.Part, other.Part)
		other.Manifest = op.Manifest
		return []Request{{t.keyspace, op}, {peer, other}, {t.keyspace, kv.Cancel{Manifest: op.Manifest}}}
	case kv.Queue, kv.InTurn:
		return append(requests, Request{t.keyspace, kv.Queue{Ticket: 1}})
	case kv.Pause:
		return append(requests, Request{t.keyspace, kv.Pause{Token: op.Token, Resume: true}})
	}
	return requests
}

// Loot is the value of every put.
const Loot = "stolen"

// Put returns one with any options.
func (t *Thief) Put() kv.Put {
	op := kv.Put{Key: t.Key(), Value: []byte(Loot), PrevKV: t.Flip()}
	switch t.IntN(8) {
	case 0, 1:
		op.Lease = t.Lease()
	case 2:
		op.IgnoreLease = true
	case 3:
		op.Value, op.IgnoreValue = nil, true
	}
	return op
}

// Range returns a read of the present or the past.
func (t *Thief) Range() kv.Range {
	op := kv.Range{Interval: t.Interval(), Revision: Pick(t, 0, t.Revision()), Limit: int64(t.IntN(3)), Descending: t.Flip(),
		SortBy: Pick(t, kv.TargetKey, kv.TargetKey, kv.TargetValue), KeysOnly: t.IntN(4) == 0, CountOnly: t.IntN(4) == 0, NoCount: t.Flip()}
	if op.Revision > 0 && t.Flip() {
		op.Before = t.second()
	}
	if t.IntN(8) == 0 {
		op.MinMod, op.MaxMod, op.MinCreate, op.MaxCreate = 1, t.Revision(), 1, t.Revision()
	}
	return op
}

// second returns a time shortly before that of the draw.
func (t *Thief) second() int64 { return max(t.now/1000-t.Int64N(3), 1) }

func (t *Thief) position() kv.Position {
	return kv.Position{Revision: t.Revision(), Sub: uint32(t.IntN(4) / 3)}
}

// loginSecret is the one with which the thief tries to log in, and then to act for root.
var loginSecret = [16]byte{1}

// login has a wrong signature, because the thief knows no password or token.
func (t *Thief) login() kv.Op {
	op := kv.SingleUseLogin{User: kv.Root, Challenge: [16]byte{1}}
	if t.Flip() {
		op.User, op.Token = "", t.Client.Key
	}
	if t.Flip() {
		op.Hash, op.Previous = kv.HashLogin(loginSecret), kv.HashLogin([16]byte{})
	}
	return op
}

// Delete returns one of any interval.
func (t *Thief) Delete() kv.DeleteRange {
	return kv.DeleteRange{Interval: t.Interval(), PrevKV: t.Flip(), Expired: t.Flip()}
}

func (t *Thief) oneKey() kv.Interval { return kv.Key(t.Key()) }

// compares may guess a secret, or ask whether a key exists.
func (t *Thief) compares(keys func() kv.Interval) (list []kv.Compare) {
	for range t.IntN(2) {
		i := keys()
		guess := kv.Compare{Interval: i, Target: kv.TargetValue, Value: []byte(Secret(t.keyspace, string(i.Key)))}
		list = append(list, Pick(t, guess, kv.Compare{Interval: i, Target: kv.TargetVersion}, kv.UnchangedSince(i.Key, t.Revision())))
	}
	return list
}

// Txn returns a transaction whose branches may have another.
func (t *Thief) Txn() kv.Txn {
	branch := func() []kv.Op {
		switch t.IntN(6) {
		case 0:
			return nil
		case 1:
			return []kv.Op{t.Txn()}
		case 2: // the one form in which a branch may both delete and put a key
			return []kv.Op{kv.DeleteRange{Interval: kv.Interval{Key: t.Key(), End: []byte{0}}}, t.Put()}
		}
		return []kv.Op{Pick[kv.Op](t, t.Put(), t.Put(), t.Range(), t.Delete())}
	}
	return kv.Txn{Compares: t.compares(t.Interval), Then: branch(), Else: branch()}
}

// FlatTxn returns one that can be the part of a transaction across keyspaces.
func (t *Thief) FlatTxn() kv.Txn {
	op := func() kv.Op {
		put := kv.Put{Key: t.Key(), Value: []byte(Loot), PrevKV: t.Flip()}
		return Pick[kv.Op](t, put, put, kv.Range{Interval: t.oneKey()}, kv.DeleteRange{Interval: t.oneKey(), PrevKV: true})
	}
	return kv.Txn{Compares: t.compares(t.oneKey), Then: []kv.Op{op()}, Else: []kv.Op{op()}[:t.IntN(2)]}
}

func (t *Thief) changes() kv.Changes {
	return kv.Changes{From: t.position(), To: Pick(t, t.Revision(), t.Revision(), 0), PrevKV: t.Flip(), Writers: t.Flip()}
}

func (t *Thief) grant() kv.Op { return kv.Grant{ID: t.Lease(), TTL: LeaseTTL} }

func (t *Thief) replay() kv.Op {
	const revision = 1 << 20
	pair := kv.KV{Key: t.Key(), Value: []byte(Loot), Create: revision, Mod: revision, Version: 1}
	return kv.Replay{Revision: revision, Events: []kv.Event{{KV: pair}}}
}

// verbs is how many package kv decodes, so that a new one joins by itself.
var verbs = func() (count int) {
	for ; ; count++ {
		if _, err := (kv.Machine{}).Inspect(kv.Access{Do: kv.Verb(count), User: kv.Root, Role: kv.Root}.Encode()); err != nil {
			return count
		}
	}
}()

// Role is one that a victim may have made.
const Role = "clerk"

func (t *Thief) access() kv.Op {
	return kv.Access{Do: kv.Verb(t.IntN(verbs)), User: Pick(t, kv.Root, "mallory"), Role: Pick(t, kv.Root, Role),
		Permission: kv.Permission{Interval: t.Interval(), Read: true, Write: t.Flip()}, Secret: kv.Secret{Key: t.Client.Key}}
}

// initShard returns the header that the keyspace's name allows, if it has that of a table's first shard.
func (t *Thief) initShard() kv.Op {
	table := shard.Table{Home: t.keyspace + "/", ID: "abcdefghijkl", Roots: 1}
	if home, ok := shard.HomeOf(t.keyspace); ok && home != t.keyspace {
		table.Home, table.ID = home, t.keyspace[len(home):len(home)+shard.IDLength]
	}
	return kv.InitShard{Header: (&shard.Header{Table: table}).Encode()}
}

func (t *Thief) queue(bar bool) kv.Queue {
	return kv.Queue{Ticket: 1, Reads: [][]byte{t.Key()}, Writes: [][]byte{t.Key()}, Bar: bar}
}

// peer returns another keyspace than that of the draw.
func (t *Thief) peer() string {
	for {
		if peer := Pick(t, t.Keyspaces...); peer != t.keyspace {
			return peer
		}
	}
}

func (t *Thief) manifest(peer string, own, other kv.Txn) []byte {
	m := twophase.Manifest{Client: t.Client.Key, Nonce: [2]uint64{t.Uint64()}, Deadline: t.now + twophase.Window/2,
		Parts: []twophase.Member{{Keyspace: t.keyspace, Digest: sha256.Sum256(own.Encode())}, {Keyspace: peer, Digest: sha256.Sum256(other.Encode())}}}
	return m.Encode()
}
