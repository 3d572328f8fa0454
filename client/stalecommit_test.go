package client

import (
	"context"
	"testing"

	"github.com/tagma-db/tagma/kv"
)

// Without a part's reply, the client does not know from which slot on that group has its write.
func TestACommitWithoutTheReplyOfAPartDiscardsTheHorizons(t *testing.T) {
	scripted(t, func(s *script) {
		s.answer = accept
		_, err := s.transact(s.t.Context(), putsOf("k"))
		if s.must(err); s.c.conn.Router.Discards() != 0 {
			t.Error("a commit with all replies discards the horizons")
		}
		ctx, cancel := context.WithCancel(s.t.Context())
		defer cancel()
		s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
			if _, ok := op.(kv.Cancel); ok {
				return kv.CancelReply{Committed: true, Succeeded: true}, nil
			} else if keyspace == "a" {
				return accept(keyspace, op)
			}
			cancel()
			return nil, errNoAnswer
		}
		_, err = s.transact(ctx, putsOf("k"))
		if s.must(err); s.c.conn.Router.Discards() == 0 {
			t.Error("a stale read can miss the transaction")
		}
	})
}
