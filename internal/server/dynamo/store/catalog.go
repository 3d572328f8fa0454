package store

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// Describe reads a table's schema. Of a table whose deletion is far advanced, only the name is left.
func (s *Store) Describe(ctx context.Context, name string) (*schema.Table, error) {
	t, err := s.open(ctx, storedName(name))
	if errors.Is(err, errHalfDeleted) {
		s.tasks.request(t.stored)
		return &schema.Table{Name: name, Deleting: true}, nil
	} else if err != nil {
		return nil, err
	}
	if t.Schema.Deleting || t.Schema.Changing() { // somebody waits for it
		s.tasks.request(t.stored)
	}
	return t.Schema, nil
}

// Create makes a table. It first finishes the deletion of an earlier one of that name.
func (s *Store) Create(ctx context.Context, definition *schema.Table) error {
	stored, retry := storedName(definition.Name), newRetries()
	if len(definition.Streams) > 0 { // a stream holds the table's history
		if err := s.checkAdmin(ctx, stored); err != nil {
			return err
		}
	}
	const steps = 3 // without a rival: delete, create, publish
	for step := 1; ; step++ {
		t, err := s.open(ctx, stored)
		switch {
		case err == nil && !t.Schema.Deleting:
			return apierr.New(apierr.InUse, "Table already exists: %s", definition.Name)
		case err == nil, errors.Is(err, errHalfDeleted):
			if err = s.checkDeletion(ctx, stored); err == nil {
				err = s.finishDeletion(ctx, t)
			}
		case errors.Is(err, errNoSchema):
			var won bool
			if won, err = s.publish(ctx, t.rows, definition); won {
				s.enableFirstStream(ctx, t.rows, definition)
				return nil
			}
		case errors.Is(err, client.ErrNoTable):
			_, err = s.client.ControlPlane().CreateOrdered(ctx, stored, 0)
			if errors.Is(err, client.ErrOpenTable) {
				return apierr.New(apierr.AccessDenied, "Keyspace %q has authentication, which a DynamoDB table cannot have. "+
					"Serve DynamoDB's API from a keyspace without it.", s.keyspace)
			}
		}
		if lostRace := errors.Is(err, client.ErrTableExists) || errors.Is(err, client.ErrNoTable); client.Unknown(err) || (err != nil && !lostRace) {
			return err
		} else if step < steps {
			continue
		} else if err := retry.wait(ctx); err != nil {
			return err
		}
	}
}

// publish stores the first schema, and reports whether no other creator has been quicker.
func (s *Store) publish(ctx context.Context, rows *client.Table, definition *schema.Table) (bool, error) {
	if layout := rows.Layout(); layout.RouteSeparator != schema.Separator || layout.RouteDepth != 1 {
		return false, apierr.New(apierr.InUse, "Keyspace %q has a table %s that was not made through DynamoDB's API", s.keyspace, definition.Name)
	}
	definition.Version = rand.Text()
	definition.Format, definition.Salt = schema.Format, ""
	if rows.ControlPlane().IsOrdered() {
		definition.Format, definition.Salt = schema.TaggedFormat, rows.ID() // the same even if a restore undoes this schema
	}
	if err := startWithTable(ctx, rows, definition); err != nil {
		return false, err
	}
	return s.transact(ctx, rows.Part(kv.Txn{Compares: []kv.Compare{kv.Absent(schema.Row)}, Then: []kv.Op{kv.Put{Key: schema.Row, Value: definition.Encode()}}}))
}

// Alter has change edit a copy of a table's schema, and stores that. It calls change again if somebody else was quicker.
func (s *Store) Alter(ctx context.Context, name string, change func(*schema.Table) error) (*schema.Table, error) {
	t, err := s.alter(ctx, name, func(next *schema.Table) error {
		if next.Deleting {
			return apierr.New(apierr.InUse, "Attempt to change a resource which is still in use: Table is being deleted: %s", name)
		}
		return change(next)
	})
	if err != nil {
		return nil, err
	} else if t.Schema.Changing() {
		s.tasks.request(t.stored)
	}
	return t.Schema, nil
}

func (s *Store) alter(ctx context.Context, name string, change func(*schema.Table) error) (*Table, error) {
	for retry := newRetries(); ; {
		t, err := s.open(ctx, storedName(name))
		if err != nil {
			return t, err
		}
		next := t.Schema.Clone()
		if err := change(next); err != nil {
			return nil, err
		}
		if err := bindStreams(ctx, t.rows, next); err != nil {
			return nil, err
		}
		sameState := func(a, b schema.Index) bool { return a.ID == b.ID && a.State == b.State }
		if next.TTL != t.Schema.TTL || !slices.EqualFunc(next.Indexes, t.Schema.Indexes, sameState) {
			next.Settling = true
		}
		if stored, err := s.transact(ctx, t.rows.Part(t.replacement(next))); stored || err != nil {
			if stored {
				s.reportEviction(t.Schema, next)
			}
			return &Table{Schema: next, handle: t.handle}, err
		} else if err := retry.wait(ctx); err != nil {
			return nil, err
		}
	}
}

// replacement returns the transaction that stores the table's next schema, which gets a new version.
func (t *Table) replacement(next *schema.Table) kv.Txn {
	next.RenewVersion()
	return kv.Txn{Compares: t.identical(), Then: []kv.Op{kv.Put{Key: schema.Row, Value: next.Encode()}}}
}

// Delete deletes a table, and returns its last schema. Once that is marked, any gateway finishes the deletion.
// The table's streams stay readable (deleted.go).
func (s *Store) Delete(ctx context.Context, name string) (*schema.Table, error) {
	var last *schema.Table
	t, err := s.alter(ctx, name, func(next *schema.Table) error {
		if next.Protected {
			return apierr.Invalid("Resource cannot be deleted as it is currently protected against deletion. Disable deletion protection first.")
		}
		if err := s.checkDeletion(ctx, storedName(name)); err != nil { // the mark alone would hide the table
			return err
		}
		next.Deleting, last = true, next
		return nil
	})
	switch {
	case errors.Is(err, errHalfDeleted):
		return &schema.Table{Name: name, Deleting: true}, s.finishDeletion(ctx, t)
	case errors.Is(err, client.ErrNoSpace) && !client.Unknown(err) && last != nil: // the mark needs space, and the deletion does not
		if hasRecords(last) {
			return nil, errNoSpaceForStream
		}
		return last, s.drop(ctx, t)
	case err != nil:
		return nil, err
	}
	if s.finishDeletion(ctx, t) != nil {
		s.tasks.request(t.stored)
	}
	return last, nil
}

// finishDeletion deletes a table that was found marked or half deleted. A restore brings a table back with its ID, so it looks
// again, without the handle that it has known. That opens the table before it reads the mark, and Drop spares whatever is restored later.
func (s *Store) finishDeletion(ctx context.Context, t *Table) error {
	if err := clearFences(ctx, t); err != nil && !errors.Is(err, client.ErrNoTable) {
		return err
	}
	s.Pause(BeforeDrop)
	s.forget(t.stored, client.ErrNoTable)
	switch now, err := s.open(ctx, t.stored); {
	case err == nil && now.Schema.Deleting && hasRecords(now.Schema):
		return s.unlink(ctx, now)
	case errors.Is(err, errHalfDeleted), err == nil && now.Schema.Deleting:
		return s.drop(ctx, now)
	case errors.Is(err, client.ErrNoTable):
		return nil
	default:
		return err
	}
}

// drop deletes the schema's shard last. Until then, the mark tells any gateway to finish the deletion.
// Afterwards, the proof that this shard is dropped does, and no item is left to lose.
func (s *Store) drop(ctx context.Context, t *Table) error {
	s.forget(t.stored, client.ErrNoTable)
	s.Pause(InDrop)
	return s.client.ControlPlane().DropTable(ctx, t.rows, schema.Row)
}
