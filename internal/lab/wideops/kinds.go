package wideops

import (
	"crypto/sha256"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// kind draws the operations of the type in package kv that has its name.
type kind struct {
	name string
	draw func(*Habit) kv.Op
}

// Kinds returns the number of different operations.
func Kinds() int { return len(kinds) }

// A test fails unless every operation is listed.
var kinds = []kind{
	{"Put", (*Habit).put},
	{"Range", func(h *Habit) kv.Op { return h.read(h.interval()) }},
	{"DeleteRange", func(h *Habit) kv.Op { return kv.DeleteRange{Interval: h.interval(), PrevKV: h.flag("previous")} }},
	{"Txn", (*Habit).anyTxn},
	{"Compact", func(h *Habit) kv.Op { return kv.Compact{Revision: h.revision()} }},
	{"Sweep", func(h *Habit) kv.Op { return kv.Sweep{Defragment: h.mostly("defragment")} }},
	{"Drop", func(h *Habit) kv.Op { return kv.Drop{Lock: h.flag("lock")} }},
	{"Skip", func(h *Habit) kv.Op { return kv.Skip{Revision: h.revision() << 16} }},
	{"Replay", (*Habit).replay},
	{"Changes", func(h *Habit) kv.Op { return h.changes() }},
	{"KeyChanges", func(h *Habit) kv.Op { return kv.KeyChanges{Changes: h.changes(), Keys: h.interval()} }},
	{"GetHistory", (*Habit).history},
	{"ChangeLog", func(h *Habit) kv.Op {
		return kv.ChangeLog{Keys: h.interval(), From: kv.Position{Revision: 1}, To: h.revision(), Count: 1<<16 - 1, Bytes: 1<<32 - 1}
	}},
	{"Versions", func(h *Habit) kv.Op { return kv.Versions{Key: h.key()} }},
	{"GetLimits", func(*Habit) kv.Op { return kv.GetLimits{} }},

	{"Grant", (*Habit).grant},
	{"Revoke", func(h *Habit) kv.Op { return kv.Revoke{ID: h.lease()} }},
	{"KeepAlive", func(h *Habit) kv.Op { return kv.KeepAlive{ID: h.lease()} }},
	{"TimeToLive", func(h *Habit) kv.Op { return kv.TimeToLive{ID: h.lease(), Keys: true} }},
	{"Leases", func(*Habit) kv.Op { return kv.Leases{} }},
	{"LeaseKeys", func(h *Habit) kv.Op { return kv.LeaseKeys{ID: h.lease()} }},
	{"TableLease", func(h *Habit) kv.Op { return kv.TableLease{Op: h.grant(), Route: uint64(h.number("route", 1)) << 48} }},

	{"Access", (*Habit).access},
	{"As", func(h *Habit) kv.Op { return kv.As{User: h.user(), Op: h.put()} }},
	{"ShareLogin", func(h *Habit) kv.Op { return kv.ShareLogin{Key: h.Client} }},
	{"TokenLogin", func(h *Habit) kv.Op { return kv.TokenLogin{Key: h.Client} }},
	{"LoginChallenge", func(*Habit) kv.Op { return kv.LoginChallenge{} }},
	{"SingleUseLogin", func(h *Habit) kv.Op { return kv.SingleUseLogin{User: h.user(), Challenge: [16]byte{1}} }},

	{"InitShard", func(h *Habit) kv.Op { return kv.InitShard{Header: h.header().Encode()} }},
	{"GetShard", func(*Habit) kv.Op { return kv.GetShard{} }},
	{"SetRetention", func(h *Habit) kv.Op {
		return kv.SetRetention{Millis: []int64{kv.MinHistory, kv.AllHistory}[h.choice("period", 0, 1)]}
	}},
	{"GetRetention", func(*Habit) kv.Op { return kv.GetRetention{} }},
	{"InShard", func(h *Habit) kv.Op { return kv.InShard{Op: h.shardWrite()} }},
	{"Scan", func(h *Habit) kv.Op {
		return kv.Scan{Op: h.read(h.interval()), Ticket: h.now * int64(h.choice("ticket", 0, 1))}
	}},

	{"Prepare", (*Habit).prepare},
	{"Cancel", func(h *Habit) kv.Op { return kv.Cancel{Manifest: h.manifest(kv.Txn{})} }},
	{"Queue", (*Habit).queue},
	{"InTurn", (*Habit).inTurn},
	{"ReadPart", func(h *Habit) kv.Op {
		return kv.ReadPart{Part: h.txn(h.oneKey, func() kv.Op { return h.read(h.oneKey()) })}
	}},
	{"Barrier", func(h *Habit) kv.Op { return kv.Barrier{Keys: h.interval()} }},
	{"Pause", func(h *Habit) kv.Op {
		return kv.Pause{Token: uint64(h.number("token", 1)), PartsOnly: h.flag("parts only")}
	}},
}

// longest is the length of keys and values with which the widest transaction is about one request.
func (h *Habit) longest() int { return max(16, min(h.RequestBytes/(4*kv.MaxTxnOps), kv.MaxKey)) }

func (h *Habit) key() []byte {
	if h.searches() && h.choice("stored keys", 0, 1, 1) == 1 {
		return h.storedKey()
	}
	return h.name("key", "", h.longest())
}

func (h *Habit) oneKey() kv.Interval { return kv.Key(h.key()) }
func (h *Habit) value() []byte       { return make([]byte, h.width("value", 0, h.longest())) }
func (h *Habit) lease() int64        { return h.number("used lease", 1) }
func (h *Habit) user() string        { return string(h.name("user", "", kv.MaxName)) }

func (h *Habit) revision() int64 {
	return h.number("revision", 1) * int64(h.width("revision step", 1, 16))
}

func (h *Habit) interval() kv.Interval {
	if h.searches() && h.choice("stored ranges", 0, 1, 1, 1) == 1 {
		return h.storedRange()
	}
	if h.mostly("all keys") {
		return kv.Interval{Key: []byte{0}, End: []byte{0}}
	}
	return h.oneKey()
}

func (h *Habit) put() kv.Op {
	return kv.Put{Key: h.key(), Value: h.value(), PrevKV: h.flag("previous"), Lease: int64(h.choice("leased", 0, 1))}
}

func (h *Habit) puts() kv.Op { return kv.Txn{Then: list(kv.MaxTxnOps, h.put)} }

// shardWrite is a put, or as many as a shard accepts in one transaction.
func (h *Habit) shardWrite() kv.Op {
	if !h.mostly("wide shard write") {
		return h.put()
	}
	const bytesBesideValue = 32
	limits := kv.LimitsAt(protocol.Newest, machine.Limits{}).ForShard()
	longest := max(0, min(h.RequestBytes, limits.OpBytes)/limits.TxnOps-bytesBesideValue)
	return kv.Txn{Then: list(limits.TxnOps, func() kv.Op {
		key := strconv.AppendInt(nil, h.number("shard key", limits.TxnOps), 36)
		return kv.Put{Key: key, Value: make([]byte, h.width("shard value", 0, longest))}
	})}
}

func (h *Habit) read(keys kv.Interval) kv.Op {
	if h.searches() {
		return h.storedRead(keys)
	}
	return kv.Range{Interval: keys, SortBy: kv.Target(h.choice("sort", int(kv.TargetKey), int(kv.TargetValue))), CountOnly: h.flag("count")}
}

func (h *Habit) changes() kv.Changes {
	return kv.Changes{From: kv.Position{Revision: 1}, To: h.revision(), PrevKV: h.flag("previous")}
}

func (h *Habit) grant() kv.Op {
	return kv.Grant{ID: h.number("lease", 1), TTL: []int64{kv.MinTTL, 10, kv.MaxTTL}[h.choice("ttl", 0, 1, 2)]}
}

func list[T any](count int, next func() T) (all []T) {
	for range count {
		all = append(all, next())
	}
	return all
}

func (h *Habit) anyTxn() kv.Op {
	if h.searches() {
		return h.storedTxn(h.interval, false)
	}
	return h.txn(h.interval, h.put)
}

func (h *Habit) txn(keys func() kv.Interval, then func() kv.Op) kv.Txn {
	count := h.width("txn", 0, kv.MaxTxnOps)
	if h.searches() {
		count = h.listLength("list")
	}
	return kv.Txn{
		Compares: list(count*h.choice("compares", 0, 1), func() kv.Compare { return kv.Compare{Interval: keys(), Target: kv.TargetMod} }),
		Then:     list(count, then),
		Else:     list(count*h.choice("else", 0, 1), func() kv.Op { return h.read(keys()) }),
	}
}

func (h *Habit) replay() kv.Op {
	if h.searches() {
		return h.storedReplay()
	}
	revision := h.revision() << 16
	return kv.Replay{Revision: revision, Events: list(h.width("events", 1, kv.MaxTxnOps), func() kv.Event {
		return kv.Event{KV: kv.KV{Key: h.key(), Value: h.value(), Create: revision, Mod: revision, Version: 1}}
	})}
}

// A test fails if package kv has a later one.
const lastVerb = kv.LoginRenew

func (h *Habit) access() kv.Op {
	return kv.Access{Do: kv.Verb(h.Choose(int(lastVerb) + 1)), User: h.user(), Role: string(h.name("role", "", kv.MaxName)),
		Permission: kv.Permission{Interval: h.interval(), Read: true, Write: true}, Secret: kv.Secret{Key: h.Client}}
}

func (h *Habit) header() *shard.Header {
	return &shard.Header{Table: shard.Table{Home: h.Prefix + "/", ID: "abcdefghijkl", Roots: h.width("roots", 1, shard.MaxRoots)}}
}

func (h *Habit) queue() kv.Op {
	count := h.width("queued keys", 1, kv.MaxTxnOps)
	if h.searches() {
		count = h.listLength("queue")
	}
	return kv.Queue{Ticket: uint64(h.number("place", 1)), Reads: list(count, h.key), Writes: list(count, h.key), Bar: h.flag("bar")}
}

func (h *Habit) inTurn() kv.Op {
	queue := h.queue().(kv.Queue)
	queue.Bar = false
	if h.mostly("claim") {
		return kv.InTurn{Ticket: queue.Ticket, Op: queue}
	}
	return kv.InTurn{Ticket: queue.Ticket, Op: kv.Txn{Then: []kv.Op{h.put()}}}
}

func (h *Habit) prepare() kv.Op {
	part := h.txn(h.oneKey, func() kv.Op { return kv.Put{Key: h.key(), Value: h.value()} })
	if h.searches() {
		part = h.storedTxn(h.oneKey, true)
	}
	return kv.Prepare{Manifest: h.manifest(part), Part: part, Ticket: uint64(h.choice("ticket", 0, 1))}
}

func (h *Habit) manifest(part kv.Txn) []byte {
	prefix, digest := "elsewhere", sha256.Sum256(part.Encode())
	if h.mostly("own peers") {
		prefix = h.Prefix + "."
	}
	m := twophase.Manifest{Client: h.Client, Nonce: [2]uint64{uint64(h.number("nonce", 1))}, Deadline: h.now + 1000}
	if h.mostly("late deadline") {
		m.Deadline = h.now + twophase.Window - 1000
	}
	m.Parts = list(h.widest("parts", 2, twophase.NarrowParts, twophase.MaxParts), func() twophase.Member {
		return twophase.Member{Keyspace: string(h.name("peer", prefix, message.MaxKeyspace)), Digest: digest}
	})
	m.Parts[h.choice("own place", 0, 0, 1)].Keyspace = h.keyspace
	return m.Encode()
}

// history dates as many revisions as it may, which lie close together or far apart.
func (h *Habit) history() kv.Op {
	op, step := kv.GetHistory{At: h.now / 1000, Revisions: make([]int64, 1024)}, int64(h.choice("step", 1, 32))
	for i := range op.Revisions {
		op.Revisions[i] = int64(i) * step
	}
	return op
}
