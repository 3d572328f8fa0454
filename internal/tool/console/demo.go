package console

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

// Action is a button of a demo.
type Action string

// Actions. All but Add apply to one node.
const (
	Kill    Action = "kill"
	Corrupt Action = "corrupt" // restart it as a liar
	Restart Action = "restart" // as an honest node
	Replace Action = "replace" // by a node with a new key
	Add     Action = "add"
)

func (c *connection) act(r *http.Request) (done struct{}, _ error) {
	action := Action(r.PathValue("action"))
	node, err := strconv.Atoi(r.URL.Query().Get("node"))
	if action != Add && (err != nil || !slices.Contains([]Action{Kill, Corrupt, Restart, Replace}, action)) {
		return done, badRequest("unknown action or node")
	}
	return done, c.options.Demo(r.Context(), action, node)
}

// traffic writes and reads a few keys in keyspaces of its own. The page repeats the
// request, so the traffic ends when the page closes.
func (c *connection) traffic(r *http.Request) (done struct{}, _ error) {
	const sampleKeyspaces, sampleKeys = 8, 100
	return done, cmp.Or(health.Each(rand.Perm(4*sampleKeyspaces), func(i int) error {
		k, key := c.client.Keyspace(fmt.Sprint("tagma-sample-", i%sampleKeyspaces)), fmt.Appendf(nil, "orders/%03d", rand.IntN(sampleKeys))
		_, _, err := k.Put(r.Context(), kv.Put{Key: key, Value: fmt.Appendf(nil, `{"quantity": %d}`, 1+rand.IntN(99))})
		for reads := rand.IntN(4); reads > 0 && err == nil; reads-- {
			_, _, err = k.Get(r.Context(), key)
		}
		return err
	})...)
}
