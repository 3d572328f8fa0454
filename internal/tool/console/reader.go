package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/internal/tool/moment"
	"github.com/tagma-db/tagma/kv"
)

const errNoData = forbidden("the keys of operators and nodes cannot read data; to browse keys, start the console with a client directory")

// reader reads a keyspace or a table for one request, with the rights of its viewer.
type reader struct {
	key []byte // the parameter "key"
	// holder is the client of the keyspace, or of the table's shard that holds key.
	holder *client.Client
	table  *client.Table // nil for a keyspace
	items  *schema.Table // nil unless it is a DynamoDB table
	at     time.Time     // zero for the present

	maySplit bool // the page at that time may have a part of a transaction
}

// addressOf returns what a request wants to read, if its viewer may.
func addressOf(r *http.Request, v viewer) (address, error) {
	a := address{cmp.Or(r.FormValue("keyspace"), v.Keyspace), r.FormValue("table")}
	switch {
	case len(a.Keyspace) > message.MaxKeyspace || a.Keyspace == string(pbft.ClusterKeyspace):
		return a, badRequest("that is not a valid keyspace name")
	case v.Login && a.Keyspace != v.Keyspace: // elsewhere the same name is another user
		return a, forbidden(fmt.Sprintf("users belong to a keyspace, so this login opens only %q", v.Keyspace))
	case v.Login && a.Table != "": // a table without users would be read with all rights of the console's key
		return a, forbidden(fmt.Sprintf("a table has its own users, so this login opens only the keys of %q", v.Keyspace))
	case v.Login || a.Table != "":
		return a, nil
	}
	if keyspace, table, ok := catalog.TableOf(a.Keyspace); ok && strings.HasSuffix(a.Keyspace, "/") { // a home stands for its table
		return address{keyspace, table}, nil
	}
	return a, nil
}

// reader opens what the parameters "keyspace", "table", "key" and "at" name.
func (c *connection) reader(r *http.Request) (x reader, err error) {
	if c.client == nil {
		return x, errNoData
	}
	if x.key, err = keyID.DecodeString(r.FormValue("key")); err != nil {
		return x, badRequest("the key in this URL is damaged; choose it from the list again")
	}
	v := viewerOf(r, c.options)
	a, err := addressOf(r, v)
	if err != nil {
		return x, err
	}
	if err := c.requireKeyValue(); err != nil {
		return x, err
	}
	if x.holder = c.client.Keyspace(a.Keyspace).As(v.User); c.options.Login {
		x.holder = x.holder.AsLogin(v.User, v.salt)
	}
	if a.Table != "" {
		if err := x.openTable(r.Context(), a.Table); err != nil {
			return x, err
		}
	}
	text := strings.TrimSpace(r.FormValue("at"))
	if text == "" {
		return x, nil
	}
	past, err := moment.Parse(text)
	if err != nil {
		return x, badRequest(fmt.Sprintf("cannot read at %.64q: %v", text, err))
	}
	x.at, err = past.Resolve(r.Context(), x.holder)
	x.at = time.Unix(max(x.at.Unix(), 1), 0) // times resolve by the second, and the zero time must not mean the present
	return x, err
}

// namesNoTable reports whether the console's key has no table of a name.
func namesNoTable(err error) bool {
	return errors.Is(err, client.ErrNoTable) || errors.Is(err, client.ErrTableArgument) ||
		errors.Is(err, client.ErrDenied)
}

// openTable also takes the long name of a DynamoDB table, which is stored under a shorter one.
func (x *reader) openTable(ctx context.Context, name string) (err error) {
	x.table, err = x.holder.Table(ctx, name)
	if short := store.StoredName(name); short != name && namesNoTable(err) {
		if t, failed := x.holder.Table(ctx, short); !namesNoTable(failed) {
			x.table, err = t, failed
		}
	}
	if err != nil {
		return err
	}
	if x.items, err = dynamoitems.SchemaOf(ctx, x.table); err != nil {
		return err
	}
	x.holder, err = x.table.Route(kv.Key(x.key))
	return err
}

// moment returns that of the holder at the reader's time. It is zero for the present.
func (x *reader) moment(ctx context.Context) (client.Moment, error) {
	if x.at.IsZero() {
		return client.Moment{}, nil
	}
	return x.holder.MomentAt(ctx, x.at)
}

// revision returns one at which the key is as it was at the reader's time, or 0 for the present.
func (x *reader) revision(ctx context.Context) (int64, error) {
	m, err := x.moment(ctx)
	if err != nil || m.Before == 0 {
		return m.Revision, err
	}
	present, err := x.holder.Execute(ctx, kv.Access{Do: kv.AccessStatus})
	if err != nil {
		return 0, err
	}
	errFound := errors.New("found")
	op := kv.Changes{From: kv.Position{Revision: m.Revision + 1}, To: present.Revision, Writers: true}
	err = x.holder.ControlPlane().ChangePages(ctx, op, kv.Key(x.key), func(events []kv.Event) error {
		if len(events) == 0 {
			return nil
		}
		if next := &events[0]; m.Has(next) { // only the next version can be dated before the time
			m.Revision = next.KV.Mod
		}
		return errFound
	})
	if errors.Is(err, errFound) {
		err = nil
	}
	return m.Revision, err
}

// page reads one page at the reader's time. The revision is 0 for a table, because each shard has its own.
func (x *reader) page(ctx context.Context, op kv.Range) (_ kv.RangeReply, revision int64, err error) {
	if x.table == nil {
		m, err := x.moment(ctx)
		if err != nil {
			return kv.RangeReply{}, 0, err
		}
		op.Revision, op.Before, op.Part = cmp.Or(m.Revision, op.Revision), m.Before, true
		reply, present, err := x.holder.Range(ctx, op)
		return reply, cmp.Or(op.Revision, present), err
	}
	var cursor string
	if !x.at.IsZero() {
		m, err := x.table.ControlPlane().MomentAt(ctx, op.Interval, x.at)
		if err != nil {
			return kv.RangeReply{}, 0, err
		}
		cursor, x.maySplit = m.Cursor, !m.Whole
	}
	page, err := x.table.Page(ctx, op, cursor)
	return page.RangeReply, 0, err
}
