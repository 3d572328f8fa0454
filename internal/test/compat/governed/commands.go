package governed

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

var second, third = w.Signer(120), w.Signer(121)

// replaceFounder hands the cluster to two other operators at threshold 2.
func (c *cluster) replaceFounder() {
	c.run("replace the founder", &directory.ChangeOperators{Threshold: 2, Remove: c.directory().Head.Operators,
		Add: []directory.Operator{{Key: second.Public(), Name: "second"}, {Key: third.Public(), Name: "third"}}})
	c.signers = []auth.Signer{second, third}
}

func proposals(t *w.Transcript) {
	c := start(t, 1, 2)
	c.control("version", w.Caller, &control.Version{})
	c.replaceFounder()
	p := c.propose(&directory.Configure{Name: "rebalance", Value: "off"})
	edited := func(name string, edit func(*directory.Proposal), signers ...auth.Signer) {
		q := p
		edit(&q)
		c.submit(name, q, signers...)
	}
	c.submit("unsigned", p)
	c.submit("below the threshold", p, second)
	c.submit("removed operator", p, second, w.Operator)
	c.submit("a client signs", p, second, third, w.Caller)
	edited("another cluster", func(p *directory.Proposal) { p.Cluster[0]++ }, second, third)
	edited("outdated", func(p *directory.Proposal) { p.Previous[0]++ }, second, third)
	edited("expired", func(p *directory.Proposal) { p.Expires = c.Wall - 1 }, second, third)
	edited("signed twice", func(p *directory.Proposal) { p.Sign(second); p.Signatures = slices.Repeat(p.Signatures, 2) })
	edited("changed after signing", func(p *directory.Proposal) { p.Sign(second); p.Expires++ }, third)
	c.submit("valid", p, second, third)
	c.submit("repeated", p, second, third)
	c.groups[1].control("to another group", w.Caller, &control.Submit{Proposal: p})
	c.groups[1].control("version of another group", w.Caller, &control.Version{})
	c.raw("change of protocol 1", placement.Sign(c.Config.Cluster, c.Members.Replace(0, w.Node(9)), second, nil))
	c.control("backup without the right", w.Caller, &control.Backup{})
	c.control("backup by one of two operators", second, &control.Backup{})
}

func policyCommands(t *w.Transcript) {
	c := start(t, 1, 1)
	client := func(key auth.PublicKey, name string, rights directory.Rights, keyspaces ...string) *directory.PutClient {
		return &directory.PutClient{Client: directory.Client{Key: key, Name: name, Rights: rights, Keyspaces: keyspaces}}
	}
	key, other := w.Signer(110).Public(), w.Signer(111).Public()
	c.run("client", client(key, "app", directory.Write, "app/*", "shared"), client(key, "renamed", directory.Backup), client(other, "renamed", 0),
		client(other, "confined", directory.Proofs, "a"), client(w.Operator.Public(), "operator", 0), client(w.Node(0).Key, "node", 0), client(auth.PublicKey{}, "weak", 0))
	c.control("backup", w.Signer(110), &control.Backup{HoldMillis: 1 << 40})
	c.control("backup by the operator", w.Operator, &control.Backup{})
	c.run("revoke", &directory.RevokeClient{Key: key, Name: "app"}, &directory.RevokeClient{Key: other}, &directory.RevokeClient{Key: key, Name: "renamed"}, client(key, "back", 0))
	added := []directory.Operator{{Key: second.Public(), Name: "second"}}
	c.run("operators", &directory.ChangeOperators{}, &directory.ChangeOperators{Threshold: 2}, &directory.ChangeOperators{Remove: added, Threshold: 1},
		&directory.ChangeOperators{Add: added, Threshold: 1}, &directory.ChangeOperators{Add: added, Threshold: 1},
		&directory.ChangeOperators{Remove: added, Threshold: 1}, &directory.ChangeOperators{Add: added, Threshold: 1})
	for _, s := range [][2]string{{"view-timeout", "2s"}, {"max-txn-ops", "16384"}, {"max-request-bytes", "2MB"}, {"keyspace-quota", "1TiB"}, {"rebalance", "off"},
		{"balance-tolerance", "25%"}, {"probe-interval", "100ms"}, {"evict-after", "1h"}, {"move-page-bytes", "256"}, {"preferred-zone", "east"},
		{"copy-rate", "1MiB"}, {"shard-bytes", "1GiB"}, {"balance-floor", "1MiB"}, {"protocol", "3"}} {
		c.set(s[0], s[1])
		c.set(s[0], "-1")
	}
}

func nodeCommands(t *w.Transcript) {
	c := start(t, 4, 2)
	add := func(eligible bool, ids ...int) *directory.AddNodes {
		x := &directory.AddNodes{Eligible: eligible}
		for _, id := range ids {
			x.Nodes = append(x.Nodes, identity(id))
		}
		return x
	}
	state := func(s directory.NodeState, ids ...int) *directory.SetNodeState {
		return &directory.SetNodeState{Nodes: ids, State: s}
	}
	c.run("add", add(true, 8), add(false, 9, 10), add(true), add(true, 11, 0), add(true, 100), &directory.AddNodes{Nodes: make([]directory.Identity, 1)})
	c.run("state", state(directory.Draining, 99), state(directory.Draining, 4, 5, 6, 7, 8, 0), state(directory.Draining, 0, 1, 2, 3, 4, 5, 6, 7),
		state(directory.Draining, 4), state(directory.Active, 4), state(directory.Leaving, 10, 5), state(directory.Active, 10), add(true, 10))
	c.run("resize", &directory.Resize{}, &directory.Resize{Size: 1000}, &directory.Resize{Size: 10}, &directory.Resize{Size: 7},
		&directory.Resize{Size: 7, Remove: []int{6, 7, 8}}, &directory.Resize{Size: 4, Remove: []int{9}})
	sameOrganisation, moved := identity(20), identity(6)
	sameOrganisation.Organisation, moved.Address = identity(0).Organisation, "elsewhere:7400"
	c.run("replace", &directory.ReplaceNode{ID: 99, With: identity(20)}, &directory.ReplaceNode{ID: 7, With: identity(0)},
		&directory.ReplaceNode{ID: 6, With: moved}, &directory.ReplaceNode{ID: 7, With: identity(21)}, &directory.ReplaceNode{ID: 3, With: sameOrganisation})
	c.Do("next epoch", w.Put("a", "1"))
}

func renewals(t *w.Transcript) {
	c := start(t, 4, 2)
	renew := func(name string, old, next byte) {
		c.control(name, w.Caller, &control.Renew{Renewal: directory.NewRenewal(c.Config.Cluster, w.Signer(old), w.Signer(next))})
	}
	renew("a client's key", 100, 20)
	renew("to a key in use", 3, 2)
	c.control("another cluster", w.Caller, &control.Renew{Renewal: directory.NewRenewal(wire.Digest{2}, w.Signer(3), w.Signer(20))})
	renew("in group 1", 7, 30)
	renew("during a change", 6, 31)
	renew("in group 0", 3, 20)
	renew("retired key", 3, 21)
	for seed := byte(20); seed < 24; seed++ {
		renew("up to the rate limit", seed, seed+1)
	}
}

func recovery(t *w.Transcript) {
	c := start(t, 4, 2)
	c.run("found", &directory.Rebuild{})
	c.relay()
	c.run("move", &directory.MoveKeyspace{Keyspace: []byte("default"), Target: 1})
	refound := func(edit func(*directory.Refound)) *directory.Refound {
		x := &directory.Refound{Group: 1, Successor: 2, Nodes: []int{0, 1, 6, 7}, Base: message.Checkpoint{Seq: 16, Root: wire.Digest{7}}, Destroyed: []int{5, 6, 7}, Lossy: true}
		edit(x)
		return x
	}
	valid := refound(func(*directory.Refound) {}) // onto nodes that it calls destroyed
	c.run("not condemned", valid)
	c.run("condemn", &directory.Condemn{}, &directory.Condemn{Group: 9}, &directory.Condemn{Group: 1}, &directory.Condemn{Group: 1},
		&directory.MoveKeyspace{Keyspace: []byte("other"), Target: 1})
	fence := directory.Signature{Key: w.Node(4).Key, Bytes: w.Signer(4).Sign(directory.FenceStatement(1, 2, c.directory().Group(1).Origin))}
	c.run("refound", refound(func(x *directory.Refound) { x.Destroyed = []int{7} }), refound(func(x *directory.Refound) { x.Nodes = []int{0, 0, 1, 2} }),
		refound(func(x *directory.Refound) { x.Nodes = []int{0} }), refound(func(x *directory.Refound) { x.Ranges = directory.Everything() }),
		refound(func(x *directory.Refound) {
			x.Destroyed, x.Fences, x.Base.Seq = []int{6, 7}, []directory.Signature{fence}, 0
		}), valid, valid)
	c.report(2, directory.Status{Number: 5, Move: 1})
}

// unknown sends what later versions may give a meaning: every tag, with bodies of zeros.
func unknown(t *w.Transcript) { unknownTags(t, 0) }

func unknownTags(t *w.Transcript, first byte) {
	c := start(t, 1, 1)
	submit := control.EncodeOp(0, &control.Submit{Proposal: c.propose(&directory.Condemn{})})
	command := bytes.LastIndexByte(submit, new(directory.Condemn).Tag())
	task := control.EncodeOp(0, &control.Submit{Proposal: c.propose(&directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("a")})})
	version, statement := control.EncodeOp(0, &control.Version{}), control.EncodeOp(0, &control.Witness{Statements: make([]control.Statement, 1)})
	topic := len(statement) - len(codec.Encode(&control.Statement{}))
	var ops, commands, enums, machineOps [][]byte
	for tag := first; tag < first+64; tag++ {
		for size := range 96 {
			body := append([]byte{tag}, make([]byte, size)...)
			ops, commands = append(ops, slices.Concat(version[:len(version)-1], body)), append(commands, slices.Concat(submit[:command], body))
			machineOps = append(machineOps, body)
		}
		enums = append(enums, slices.Concat(task[:command+1], []byte{tag}, task[command+2:]), slices.Concat(statement[:topic], []byte{tag}, statement[topic+1:]))
	}
	c.raw("operations", ops...)
	c.raw("commands", commands...)
	c.raw("task kinds and topics", enums...)
	c.sendAll("key-value operations", machineOps)
}

// enable upgrades a group from version 1. Its Enables for version 3 are invalid in any
// build, which must refuse them in the words of one that does not know that version.
func enable(t *w.Transcript) {
	c := startAt(t, foundAt(1), 4, 4, 1)
	op := func(version int, by auth.Signer, consenting ...auth.Signer) []byte {
		g := protocol.Group{Cluster: c.Config.Cluster, Epoch: c.Config.Epoch, Members: c.Config.Members}
		u := protocol.Upgrade{Version: version, Fingerprint: wire.Digest{byte(version)}}
		var consents [][]byte
		for _, key := range consenting {
			consents = append(consents, g.Consent(u, key))
		}
		return protocol.Enable(g.Order(u, by), consents)
	}
	invalid := func(version int) {
		c.raw("a consent is missing", op(version, w.Operator, c.keys[:3]...))
		c.raw("a consent is forged", op(version, w.Operator, c.keys[0], c.keys[1], c.keys[2], w.Stranger))
		c.raw("ordered by a stranger", op(version, w.Stranger, c.keys...))
	}
	c.Do("under version 1", kv.Grant{ID: 1, TTL: 5}, leased("a", 1), kv.GetLimits{})
	c.raw("control operation", control.EncodeOp(0, &control.Version{}))
	invalid(2)
	invalid(3)
	c.raw("enable 2", op(2, w.Operator, c.keys...))
	c.Do("under version 2", kv.GetLimits{}, w.Put("b", "2"), kv.KeepAlive{ID: 1})
	c.control("list", w.Caller, &control.ListKeyspaces{})
	c.raw("enable 2 again", op(2, w.Operator, c.keys...))
	invalid(3)
	c.raw("a version that does not exist", op(999, w.Operator, c.keys...))
	c.replaceFounder()
	c.raw("version 3 by the removed founder", op(3, w.Operator, c.keys...))
	c.raw("version 3 by one of two operators", op(3, second, c.keys...))
	c.raw("version 2 by the removed founder", op(2, w.Operator, c.keys...))
	c.Do("still version 2", kv.GetLimits{})
}
