package gateway

import (
	"fmt"
	"maps"
	"net/http"
	"slices"

	"google.golang.org/grpc/metadata"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/txnparts"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// ownStore is what the request's address and its parameter table name.
func (x *v1) ownStore() txnparts.Store {
	return txnparts.Store{Keyspace: x.g.keyspace, Table: x.r.URL.Query().Get("table")}
}

// runParts runs a transaction with a token for each other keyspace that needs one. The
// revision is 0 unless the transaction stays within one keyspace or route.
func (x *v1) runParts(txn *txnparts.Txn, tokens v1Tokens) (reply kv.TxnReply, revision int64, err error) {
	ctx := x.r.Context()
	if err := x.checkKeyspaces(txn, tokens); err != nil {
		return kv.TxnReply{}, 0, err
	}
	if len(txn.Parts) == 0 {
		return x.store.Txn(ctx, kv.Txn{})
	}
	stores := []store{x.store}
	if len(txn.Parts) > 1 || txn.Parts[0].Store != x.ownStore() {
		if stores, err = x.openParts(txn, tokens); err != nil {
			return kv.TxnReply{}, 0, err
		}
	}
	transact := func() (err error) {
		reply, revision, err = x.transact(txn, stores)
		return err
	}
	if shards := shardsRead(txn, stores); shards > twophase.NarrowParts {
		err = x.g.process.reads.runWhole(ctx, shards, transact)
	} else {
		err = x.g.process.reads.run(ctx, longReplies(txn), transact)
	}
	return reply, revision, err
}

// transact runs each part in its store.
func (x *v1) transact(txn *txnparts.Txn, stores []store) (kv.TxnReply, int64, error) {
	ctx := x.r.Context()
	if len(stores) == 1 {
		return stores[0].Txn(ctx, txn.Parts[0].Op)
	}
	parts := make([]client.Part, len(stores))
	for i, s := range stores {
		parts[i] = s.Part(txn.Parts[i].Op)
	}
	replies, err := x.c.Transact(ctx, parts...)
	if err != nil {
		return kv.TxnReply{}, 0, err
	}
	return txn.Merge(replies), 0, nil
}

// checkKeyspaces refuses a keyspace that this address does not lead to. The answer is the
// same whether the keyspace exists, is served at another address, or neither.
func (x *v1) checkKeyspaces(txn *txnparts.Txn, tokens v1Tokens) error {
	for _, p := range txn.Parts {
		if name := p.Store.Keyspace; name != x.g.keyspace && x.g.partners[name] == nil {
			return &refusal{http.StatusForbidden, fmt.Sprintf("keyspace %.80q cannot be named at this address; "+
				"omit keyspace for the address's own, or list both in the gateway's --txn-keyspaces", name)}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(tokens)) {
		if x.g.partners[name] == nil {
			return bad("tokens names %.80q, which is not another keyspace of --txn-keyspaces; send this keyspace's token as Authorization", name)
		}
	}
	return nil
}

// openParts returns the store of each part, for the user that the caller is in its keyspace.
// The caller must pass the authentication of the address's keyspace even if no part uses it,
// because that may be all that protects the address.
func (x *v1) openParts(txn *txnparts.Txn, tokens v1Tokens) (stores []store, err error) {
	ctx := x.r.Context()
	if slices.ContainsFunc(txn.Parts, func(p txnparts.Part) bool { return p.Store.Keyspace != x.g.keyspace }) {
		if err := x.vouch(ctx); err != nil {
			return nil, err
		}
	}
	callers := map[string]*v1{x.g.keyspace: x}
	for _, p := range txn.Parts {
		caller := callers[p.Store.Keyspace]
		if caller == nil {
			caller = x.in(x.g.partners[p.Store.Keyspace], tokens[p.Store.Keyspace])
			callers[p.Store.Keyspace] = caller
			if err := caller.vouch(ctx); err != nil {
				x.told = caller.told // which knows whether that token was valid
				return nil, loginRefusal(p.Store.Keyspace, err)
			}
		}
		var s store = caller.c
		if p.Store.Table != "" {
			if s, err = caller.openTable(ctx, p.Store.Table); err != nil {
				return nil, err
			}
		}
		stores = append(stores, s)
	}
	return stores, nil
}

// in returns the request as another keyspace's gateway sees it, with that keyspace's token
// in place of Authorization. Tokens never carry over between keyspaces. Without one, the name in
// a client certificate counts as it would at that keyspace's address.
func (x *v1) in(g *Gateway, token string) *v1 {
	headers := metadata.MD{}
	if token != "" {
		headers.Set("authorization", token)
	}
	other := &v1{g: g, r: x.r, cache: x.cache}
	other.who, other.told = g.identify(metadata.NewIncomingContext(x.r.Context(), headers))
	other.c = other.who.as(g.o.Client)
	return other
}

// otherLoginError is the failure to identify the caller in another keyspace than the address's.
type otherLoginError struct{ error }

func (e otherLoginError) Unwrap() error { return e.error }

func loginRefusal(keyspace string, err error) error {
	cause, next := advice.Split(err)
	return otherLoginError{advice.Wrap(err, next, "keyspace %q: %s", keyspace, cause)}
}
