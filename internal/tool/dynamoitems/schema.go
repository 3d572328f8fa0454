package dynamoitems

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// SchemaOf returns nil unless t is a DynamoDB table. A gateway may serve any keyspace, so the rows decide.
func SchemaOf(ctx context.Context, t *client.Table) (*schema.Table, error) {
	return readSchema(t, func() (kv.KV, error) {
		pair, _, err := t.Get(ctx, schema.Row)
		return pair, err
	})
}

// VerifiedSchemaOf is SchemaOf with a verified read, which needs no quorum.
func VerifiedSchemaOf(ctx context.Context, t *client.Table, o client.VerifyOptions) (*schema.Table, error) {
	o.Receipt = false
	return readSchema(t, func() (kv.KV, error) {
		route, err := t.Route(kv.Key(schema.Row))
		if err != nil {
			return kv.KV{}, err
		}
		pair, _, _, err := route.GetVerified(ctx, schema.Row, o)
		return pair, err
	})
}

func readSchema(t *client.Table, get func() (kv.KV, error)) (*schema.Table, error) {
	if t.Layout().RouteSeparator != schema.Separator || t.Layout().RouteDepth != 1 {
		return nil, nil
	}
	pair, err := get()
	if errors.Is(err, kv.CodeDenied) { // the table has users, so no gateway can serve it
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	found, _ := schema.Decode(pair.Value) // an application may use the same key
	return found, nil
}
