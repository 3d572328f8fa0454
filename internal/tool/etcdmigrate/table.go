package etcdmigrate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// TableSource is some keys of a table.
type TableSource struct {
	Client *client.Client // has opened Table under Name
	Table  *client.Table
	Name   string
	User   string // as whom the table is read
	Keys   kv.Interval
	// Present returns the moment at which the keys are to be read, as TableControl.Present does. A long copy calls it repeatedly.
	Present func(context.Context) (*client.TableMoment, error)
}

// TablePages is Pages for the shards of a table, all as of one moment during the call. It returns that moment's cursor.
func (s Scratch) TablePages(ctx context.Context, from TableSource, yield func(kv.RangeReply, int64) error) (cursor string, err error) {
	// A shard by itself does not tell that its table was deleted, and may just be empty.
	stillExists := sync.OnceValue(func() error {
		now, err := from.Client.Table(ctx, from.Name)
		if err == nil && now.ID() != from.Table.ID() {
			return advice.Refuse("run dump again", "the table was deleted and created again during the dump")
		}
		return err
	})
	checked := func(page kv.RangeReply, revision int64) error {
		if err := stillExists(); err != nil {
			return err
		}
		return yield(page, revision)
	}
	err = s.merged(ctx, checked, func(db *database) (int64, error) {
		m := tableMirror{db: db, keys: from.Keys, copies: map[string]*shardCopy{}, roundTime: roundTime}
		m.open = func(keyspace string) shardReader { return shardClient{from.Client.Keyspace(keyspace).As(from.User)} }
		return 0, m.fill(ctx, func() (map[string]client.Moment, error) {
			moment, err := from.Present(ctx)
			if err != nil {
				return nil, err
			}
			cursor = moment.Cursor
			return moment.Shards(), nil
		})
	})
	if errors.As(err, new(kv.Code)) || errors.Is(err, client.ErrNoTable) {
		return "", cmp.Or(stillExists(), err)
	}
	return cursor, err
}

// shardClient implements shardReader.
type shardClient struct{ *client.Client }

func (c shardClient) lateChanges(ctx context.Context, keys kv.Interval, m client.Moment, yield func([]kv.Event) error) error {
	present, err := c.Execute(ctx, kv.Access{Do: kv.AccessStatus})
	if err != nil {
		return err
	}
	op := kv.Changes{From: kv.Position{Revision: m.Revision + 1}, To: present.Revision, Writers: true}
	return c.ControlPlane().ChangePages(ctx, op, keys, func(events []kv.Event) error {
		return yield(slices.DeleteFunc(events, func(e kv.Event) bool { return !m.Has(&e) }))
	})
}

func (c shardClient) generation(ctx context.Context) (int64, error) {
	result, err := c.Execute(ctx, kv.GetHistory{})
	history, _ := result.Reply.(kv.HistoryReply)
	return history.Generation, err
}
