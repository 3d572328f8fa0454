package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// ErrNoProof is within the Error of a verified read for which no replica has sent an
// acceptable proof, and which no quorum has answered instead.
var ErrNoProof = errors.New("no acceptable proof")

// VerifyOptions say what a verified read accepts. With the zero value, it accepts any
// stable checkpoint that is not below a revision that the client has seen, its own writes
// included. If no replica proves one, the client reads by quorum.
//
// A client does not learn the revisions of its transactions across keyspaces. For about 10 s after
// one, a verified read first asks a quorum for them. If none answers, it may miss those writes.
type VerifyOptions struct {
	// MaxAge, unless 0, also requires that the state was current at most so long ago: by its
	// certified time, or because a quorum read has found the same revision since.
	MaxAge time.Duration
	// AllowLag accepts a checkpoint that lacks what the client saw in its last 10 to 20
	// seconds with a quorum. It is still never older than an earlier proof.
	AllowLag bool
	// AwaitCheckpoint is how long to wait for a checkpoint of the writes that the replica
	// has already executed. It is a convenience, not a guarantee, and is ignored while
	// fewer than a quorum can be reached.
	AwaitCheckpoint time.Duration
	// ProofOnly fails instead of reading by quorum.
	ProofOnly bool
	// Receipt fills Verification.Receipt. The read waits for an acceptable proof. It is refused for a range
	// with KeysOnly, CountOnly, a limit or a filter, because the proof would show what those leave out.
	Receipt bool
}

// Verification describes how a verified read was answered. For a range, Node, Group,
// Revision and Time are those of the first page.
type Verification struct {
	Proven     bool             `json:"proven"` // false if a quorum read has answered any part
	Node       int              `json:"node"`   // that sent the proof, or -1
	Group      uint64           `json:"group"`
	Revision   int64            `json:"revision"`      // or a custom machine's version, which is 0 if the read was ordered
	Time       time.Time        `json:"time,omitzero"` // of the checkpoint
	ProofBytes int              `json:"proof_bytes"`   // values included
	Skipped    []SkippedReplica `json:"skipped,omitempty"`
	Receipt    []byte           `json:"-"` // a JSON document for VerifyReceipt
}

// SkippedReplica is a replica that was asked for a proof in vain.
type SkippedReplica struct {
	Node    int    `json:"node"`
	Reason  string `json:"reason"`
	Invalid bool   `json:"invalid"` // its proof was false; it is now among the Suspects
}

// GetVerified reads one key from the nearest healthy replica and verifies its proof. It
// needs no quorum, but may return an older state than Get: see VerifyOptions. The
// client needs the right to proofs. A user who may not read all keys gets none, and reads by quorum.
func (c *Client) GetVerified(ctx context.Context, key []byte, o VerifyOptions) (pair kv.KV, ok bool, v Verification, err error) {
	v, err = c.PagesVerified(ctx, kv.Range{Interval: kv.Interval{Key: key}}, o, func(page kv.RangeReply, _ int64) error {
		if ok = len(page.KVs) > 0; ok {
			pair = page.KVs[0]
		}
		return nil
	})
	return pair, ok, v, err
}

// PagesVerified is Pages with the guarantees of GetVerified. Each page is verified before
// yield sees it, including that no key is missing.
func (c *Client) PagesVerified(ctx context.Context, op kv.Range, o VerifyOptions, yield func(page kv.RangeReply, revision int64) error) (Verification, error) {
	if o.Receipt && readsMoreThanItReturns(op) {
		return Verification{Node: -1}, errReceiptReveals
	}
	c.awaitOwnTransactions(ctx, op.Interval, o.AllowLag)
	r := c.newVerifiedRead(kv.Machine{}, o)
	r.paged = true
	op.NoCount = false // a receipt's check repeats these reads; see pageReader.pages
	err := pageReader(r.page).pages(ctx, op, 0, yield)
	if err == nil && o.Receipt {
		r.report.Receipt, err = r.pagedReceipt(ctx, op)
	}
	return r.report, err
}

// pagedReceipt returns the receipt of the pages that were read for a kv.Range or a kv.Versions.
func (r *verifiedRead) pagedReceipt(ctx context.Context, op kv.Op) ([]byte, error) {
	if r.inShard {
		return r.tableReceipt(ctx, r.origin.part.table, op)
	}
	return r.receipt.encode(r.origin.conn.Router.Genesis(), r.machine, op.Encode(), true)
}

// awaitOwnTransactions raises the floor to what this client's transactions across keyspaces have
// written to some keys. Only a quorum knows that revision. Without one, the verified read goes on.
func (c *Client) awaitOwnTransactions(ctx context.Context, keys kv.Interval, allowLag bool) {
	holder := c.current()
	holder.conn.Fresh.Settle(allowLag, func() bool {
		if holder.conn.Router.Isolated(holder.conn.Members()) {
			return false
		}
		wait := holder.conn.Router.Timeout
		if end, ok := ctx.Deadline(); ok {
			wait = min(wait, time.Until(end))
		}
		ctx, stop := context.WithTimeout(ctx, wait/2)
		defer stop()
		_, err := c.barrier(ctx, keys)
		return err == nil
	})
}

// ReadVerified is Read with the guarantees of GetVerified. The client repeats the read on
// the proven rows, so m must be the machine that the cluster runs. Do and Read report no
// version, so only earlier verified reads count as seen. If a replica is slow, m may be
// used by several goroutines at once, and shortly after the call has returned.
func (c *Client) ReadVerified(ctx context.Context, m machine.Reader, op []byte, o VerifyOptions) ([]byte, Verification, error) {
	if _, store := m.(kv.Machine); store && o.Receipt {
		if decoded, err := kv.DecodeOp(op); err == nil && readsMoreThanItReturns(decoded) {
			return nil, Verification{Node: -1}, errReceiptReveals
		}
	}
	c = c.current()
	c.conn.Fresh.Keep()
	r := c.newVerifiedRead(m, o)
	read, err := r.read(ctx, op)
	if err == nil && o.Receipt {
		r.report.Receipt, err = r.receipt.encode(c.conn.Router.Genesis(), m, withoutSecret(m, op), false)
	}
	return read.Result, r.report, err
}

// withoutSecret returns an operation as a receipt states it. A verifier checks no login, so it needs no secret.
func withoutSecret(m machine.Reader, op []byte) []byte {
	if _, store := m.(interface{ Inspect([]byte) (kv.Op, error) }); store { // or a machine that extends it
		op, _ = withSecret(op, [16]byte{})
	}
	return op
}

// verifiedRead is one verified read, of one page or many.
type verifiedRead struct {
	origin  *Client // whose method was called
	c       *Client // origin or, for a route, the client of its shard
	machine machine.Reader
	given   VerifyOptions
	options VerifyOptions // for the next page
	inShard bool          // the pages prove the header of a table's shard
	mark    proof.Mark
	paged   bool // results are of the store
	pages   int  // read so far
	report  Verification
	receipt receiptWriter

	needsAllKeys bool // a replica has said that the user may read too little for a proof

	awaited    uint64 // the version that AwaitCheckpoint waits for; 0: not known yet
	awaitUntil time.Time
}

func (c *Client) newVerifiedRead(m machine.Reader, o VerifyOptions) *verifiedRead {
	return &verifiedRead{origin: c, c: c, machine: m, given: o, options: o, mark: c.conn.Fresh.Mark(), report: Verification{Node: -1}}
}

func (r *verifiedRead) page(ctx context.Context, op kv.Range, exact, long bool) (kv.RangeReply, int64, error) {
	if r.pages > 0 && !r.report.Proven {
		return (&pager{c: r.origin}).readRange(ctx, op, exact, long)
	}
	return pageOf[kv.RangeReply](r.readInShard(ctx, op, op.Interval))
}

// readInShard reads a page of some keys from the keyspace or, for a route, from the shard that holds them now.
func (r *verifiedRead) readInShard(ctx context.Context, op kv.Op, keys kv.Interval) (proof.Read, error) {
	return follow(r.origin, func(c *Client) (proof.Read, error) {
		if err := r.moveTo(c, keys); err != nil {
			return proof.Read{}, err
		}
		raw, err := c.encode(ctx, op)
		if err != nil {
			return proof.Read{}, err
		}
		return r.readAsUser(ctx, raw)
	})
}

// readAsUser is read for a page, which is repeated if another secret may do.
func (r *verifiedRead) readAsUser(ctx context.Context, op []byte) (proof.Read, error) {
	pages, report := r.pages, r.report
	read, err := r.read(ctx, op)
	refusal := err
	if err == nil && len(read.Result) > 0 && kv.Code(read.Result[0]) == kv.CodeNotLoggedIn {
		refusal = refusedBy(kv.CodeNotLoggedIn)
	}
	if op, _ = r.c.withOtherSecret(ctx, op, refusal); op == nil {
		return read, err
	}
	r.pages, r.report = pages, report
	if pages == 0 {
		r.options = r.given
	}
	return r.read(ctx, op)
}

// moveTo prepares to read a page through c.
func (r *verifiedRead) moveTo(c *Client, keys kv.Interval) error {
	if !bytes.Equal(c.conn.Name, r.c.conn.Name) {
		r.mark, r.awaited, r.receipt.signers = c.conn.Fresh.Mark(), 0, signers{} // its group proves anew that it is the owner
	}
	switch inShard := c.part.wraps(); {
	case r.options.Receipt && r.pages > 0 && inShard != r.inShard:
		return Refuse("read again", "the table was upgraded during the read")
	case r.options.Receipt && inShard && !c.part.table.layout.inOneRoute(keys):
		return c.part.table.layout.crossRoute("a receipt cannot cover the range from %.64q to %.64q, which spans several routes", keys.Key, keys.End)
	default:
		r.c, r.inShard = c, inShard
		return nil
	}
}

func pageOf[R kv.Reply](read proof.Read, err error) (reply R, revision int64, _ error) {
	if err != nil {
		return reply, 0, err
	}
	reply, _, err = replyOf[R](decodeAnswer(read.Result))
	return reply, int64(read.Version), err
}

// read answers one operation by proof or, failing that, by quorum.
func (r *verifiedRead) read(ctx context.Context, op []byte) (read proof.Read, err error) {
	if err := r.validate(op); err != nil {
		return read, err
	}
	turn, err := r.c.reads.proofs.enter(ctx, r.c.conn.Router.Receiving)
	if err != nil {
		return read, err
	}
	defer r.c.reads.proofs.leave(turn, 0)
	ctx, cancel := context.WithTimeout(ctx, r.c.conn.Router.Timeout)
	defer cancel()
	skipped := len(r.report.Skipped)
	read, err = r.byProof(ctx, op, turn)
	if r.c.part.node != nil && errors.Is(err, kv.CodeSplit) && r.provePointer(ctx) {
		r.dropRefusals(skipped)
		return read, errSplit
	}
	if errors.Is(err, ErrNoProof) && r.mayFallBack() {
		unproven := err.(*Error)
		r.report.Proven = false
		if read, err = r.byQuorum(ctx, op); err != nil && !errors.Is(err, ErrDenied) {
			unproven.Cause += ", and no quorum has answered: " + r.c.conn.Members().Reachable()
			err = unproven
		}
	}
	if r.paged && r.c.part.node != nil {
		var refusal kv.Result
		if err == nil && len(read.Result) > 0 && kv.Code(read.Result[0]) != kv.CodeOK {
			refusal, err = decodeAnswer(read.Result)
		}
		if err = r.c.explainRefusal(ctx, refusal.Reply, err); err != nil {
			r.dropRefusals(skipped)
			return read, err
		}
	}
	if r.pages++; r.pages == 1 {
		r.report.Revision, r.options.MaxAge = int64(read.Version), 0 // later pages name this revision
	}
	return read, err
}

// dropRefusals forgets the replicas that were skipped since there were so many, unless they
// lied. They had no proof because they were asked for the wrong shard.
func (r *verifiedRead) dropRefusals(since int) {
	since = min(since, len(r.report.Skipped))
	later := slices.DeleteFunc(r.report.Skipped[since:], func(s SkippedReplica) bool { return !s.Invalid })
	r.report.Skipped = r.report.Skipped[:since+len(later)]
}

func (r *verifiedRead) mayFallBack() bool { return !r.options.ProofOnly && !r.options.Receipt }

func (r *verifiedRead) validate(op []byte) error {
	switch {
	case r.options.MaxAge < 0:
		return Refuse("give a positive duration, or 0 for any age", "the maximum age is %v", r.options.MaxAge)
	case len(op) > control.MaxProvenOp:
		return Refuse("split it, or read by quorum", "the operation has %d bytes; the limit for a verified read is %d", len(op), control.MaxProvenOp)
	case r.options.Receipt && r.report.ProofBytes > MaxReceipt:
		return errReceiptTooLarge
	case r.machine == nil || !proof.IsRead(r.machine, r.c.conn.Name, op):
		return Refuse("pass the cluster's machine and one of its read-only operations", "the operation is not a read of the given state machine")
	}
	return r.c.conn.Check()
}

func (r *verifiedRead) byQuorum(ctx context.Context, op []byte) (proof.Read, error) {
	mark := r.c.conn.Fresh.Mark()
	out := r.c.conn.Do(ctx, &conn.Call{Op: op, Read: true, Exact: true})
	if result, err := kv.DecodeResult(out.Result); r.paged && !out.Read && err == nil {
		out.Read, out.Version = true, uint64(result.Revision)
	}
	if out.Read {
		r.c.conn.Fresh.Agreed(mark, out.Version, true)
	}
	return proof.Read{Result: out.Result, Version: out.Version}, out.Err
}

// byProof asks the replicas until one has an acceptable proof or waiting is pointless. Only
// the first round has a turn in the window: the others wait for a checkpoint or a route.
func (r *verifiedRead) byProof(ctx context.Context, op []byte, turn *proofTurn) (proof.Read, error) {
	if end, _ := ctx.Deadline(); r.mayFallBack() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(end)/2)
		defer cancel()
	}
	if end, _ := ctx.Deadline(); r.pages == 0 {
		r.awaitUntil = time.Now().Add(min(r.options.AwaitCheckpoint, time.Until(end)*3/4))
	}
	for pause, confirmed := tick, false; ; pause = flow.Backoff(pause, tick, 25*tick) {
		r.c.conn.CheckOwner(ctx, pause > tick)
		q, err := r.query(op)
		if err != nil && pause > tick { // by a policy that was just confirmed
			return proof.Read{}, err
		} else if err != nil {
			continue
		}
		round := proofRound{verifiedRead: r, query: q, members: r.c.conn.Members()}
		read, ok := round.run(ctx)
		if r.c.reads.proofs.leave(turn, round.received); ok {
			return read, nil
		}
		wait := round.early || round.temporary && (!r.mayFallBack() || round.isolated()) || r.c.conn.Members().Config != round.members.Config
		if round.stale && r.options.Receipt {
			if wait = true; !confirmed { // only a quorum can show that an idle keyspace is unchanged
				_, err := r.byQuorum(ctx, op)
				confirmed = err == nil
			}
		}
		if !wait {
			return proof.Read{}, r.unproven(round.refusal())
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return proof.Read{}, r.unproven(round.refusal())
		case <-r.c.conn.Router.Closed():
			return proof.Read{}, conn.ErrClosed
		}
	}
}

// query states an operation under the newest known policy.
func (r *verifiedRead) query(op []byte) (*control.Query, error) {
	key, policy := r.c.conn.Router.Signer.Public(), r.c.conn.Router.Policy()
	q := &control.Query{Keyspace: r.c.conn.Name, Principal: key, Op: bytes.Clone(op), Limits: policy.Settings.Limits(),
		Delegate: policy.Client(key).Has(directory.Delegate), Receipt: r.options.Receipt}
	if q.Permit(policy, key) != control.Proven {
		return nil, conn.Denied("key %.16s does not have the right to proofs of keyspace %q", key, r.c.conn.Name)
	}
	return q, nil
}

// unproven lists why each replica was skipped. code is what they agree on, if anything.
func (r *verifiedRead) unproven(code kv.Code) error {
	var why []string
	for _, s := range r.report.Skipped {
		why = append(why, fmt.Sprintf("node %d: %s", s.Node, s.Reason))
	}
	if why == nil {
		why = append(why, "no replica could be asked")
	}
	e := &Error{Outcome: OutcomeNotDone, Err: ErrNoProof, Cause: fmt.Sprintf("%v (%s)", ErrNoProof, strings.Join(why, "; ")), Next: "see `tagma status`"}
	if code != kv.CodeOK {
		e.Err, e.Next = errors.Join(ErrNoProof, code), codeNext[code]
	} else if r.needsAllKeys {
		e.Next = "act as such a user, or read by quorum and without a receipt"
	} else if r.options.MaxAge > 0 {
		e.Next = "allow a greater age, or " + e.Next
	}
	return e
}
