package client

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/kv"
)

func TestWrongPasswordIsNotOrdered(t *testing.T) {
	results := []kv.Result{{Reply: kv.AccessReply{}}, {Code: kv.CodeLoginFailed}}
	c := standIn(t, firstKey, func(_ []byte, k *conn.Call) conn.Outcome {
		if !k.Read {
			t.Error("the login is ordered")
		}
		result := results[0]
		results = results[1:]
		return conn.Outcome{Result: result.Encode(), Read: true}
	})
	if _, err := c.Login(t.Context(), "ann", "wrong"); !errors.Is(err, kv.CodeLoginFailed) || len(results) > 0 {
		t.Errorf("the login ends with %v, and %d reads are missing", err, len(results))
	}
}
