package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// guardCodes are the refusals of kv.Machine.MayProve. Any other code needs a proof.
var guardCodes = []kv.Code{kv.CodeMalformed, kv.CodeNoUser, kv.CodeNotLoggedIn, kv.CodeDenied, kv.CodeTooManyRules, kv.CodeTooManyRows,
	kv.CodeSplit, kv.CodeNoShard, kv.CodeForeignKey}

// proofFetcher is what the concurrent fetches of a round share. A fetch that is overtaken
// outlives the round, so it must use nothing that the read or its caller may change.
type proofFetcher struct {
	keyspace *conn.Keyspace
	members  *conn.Members
	query    *control.Query
	machine  machine.Reader
	paged    bool    // results are of the store
	known    signers // whose lineage the receipt already has
}

// proofAnswer is one replica's verified answer, which may still be too old.
type proofAnswer struct {
	seat   int
	size   int
	took   time.Duration
	newest uint64
	page   proof.Page
	read   proof.Read
	err    error
}

// fetch gets and verifies one replica's proof.
func (f *proofFetcher) fetch(ctx context.Context, a *proofAnswer) error {
	from, cfg, p := f.members.Peers[a.seat], f.members.Config, &a.page.Proof
	m, _ := f.keyspace.Exchange(ctx, from.Link, cfg.Group, &control.GetProof{Query: *f.query})
	answer, ok := m.(*control.Proof)
	if !ok {
		return errSilent
	}
	if answer.Status != control.Proven {
		if string(answer.Body) == kv.ProofNeedsAllKeys {
			return errNeedsAllKeys
		} else if result, err := kv.DecodeResult(answer.Body); f.paged && err == nil && slices.Contains(guardCodes, result.Code) {
			return result.Code
		} else if len(answer.Body) > 0 {
			return fmt.Errorf("%w: %.200q", answer.Status, answer.Body)
		}
		return answer.Status
	}
	if a.size, a.newest = len(answer.Body), answer.Newest; codec.Decode(answer.Body, p) != nil {
		return fmt.Errorf("%w: it is malformed", errInvalidProof)
	}
	if p.Certificate.Epoch > cfg.Epoch {
		cfg = f.keyspace.CatchUp(ctx, from, cfg)
	}
	var err error
	a.read, err = p.Verify(cfg, auth.Ed25519{}, f.machine, f.query)
	if outdated := errors.Is(err, proof.ErrEpoch) || errors.Is(err, protocol.ErrOtherVersion); err != nil && !outdated { // those prove no lie
		return fmt.Errorf("%w: %v", errInvalidProof, err)
	}
	if err == nil && f.query.Receipt && f.known != (signers{true, cfg.Group, p.Certificate.Epoch}) {
		a.page.Lineage, err = fetchLineage(ctx, f.keyspace, from, cfg.Group, &p.Certificate)
	}
	return err
}
