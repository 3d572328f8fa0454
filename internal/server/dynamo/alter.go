package dynamo

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
)

// indexChange names a global index, with its new settings.
type indexChange struct {
	IndexName string
	throughputInput
}

type indexUpdate struct {
	Create         *indexDefinition
	Update, Delete *indexChange
}

type updateTableInput struct {
	TableName                   *string
	GlobalSecondaryIndexUpdates []indexUpdate
	ReplicaUpdates              []json.RawMessage
	tableSettings
}

func (c *call) updateTable(ctx context.Context, in *updateTableInput) (out tableOutput, _ error) {
	var v violations
	in.check(&v)
	for i, u := range in.GlobalSecondaryIndexUpdates {
		at := fmt.Sprintf("globalSecondaryIndexUpdates.%d.member.", i+1)
		if u.Create != nil {
			u.Create.check(&v, at+"create.")
		} else if u.Update != nil {
			u.Update.check(&v, at+"update.")
		}
	}
	t, err := c.alter(ctx, in.TableName, v, in.change)
	if err != nil {
		return out, err
	}
	return tableOutput{c.describe(t)}, nil
}

func (in *updateTableInput) change(t *schema.Table) error {
	before := t.Encode()
	if len(in.ReplicaUpdates) > 0 {
		return apierr.Invalid("Global tables are not supported. One cluster can span data centres.")
	} else if err := in.applyTo(t); err != nil {
		return err
	}
	for _, u := range in.GlobalSecondaryIndexUpdates {
		if err := in.changeIndex(t, u); err != nil {
			return err
		}
	}
	if in.ProvisionedThroughput != nil && bytes.Equal(before, t.Encode()) {
		return apierr.Invalid("The provisioned throughput for the table will not change. The requested value equals the current value.")
	}
	return nil
}

func (in *updateTableInput) changeIndex(t *schema.Table, u indexUpdate) error {
	const oneAtATime = "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously per table"
	change := u.Update
	switch {
	case u.Create != nil && u.Update == nil && u.Delete == nil:
		busy := t.Pending() != nil
		if err := in.createIndex(t, u.Create); err != nil || !busy {
			return err
		}
		return apierr.New(apierr.LimitExceeded, oneAtATime)
	case u.Create != nil || (u.Update == nil) == (u.Delete == nil):
		return apierr.InvalidValue("Each of GlobalSecondaryIndexUpdates must have exactly one of Create, Update and Delete")
	case u.Delete != nil:
		change = u.Delete
	}
	switch x, pending := t.Index(change.IndexName), t.Pending(); {
	case x == nil || x.Local:
		return apierr.New(apierr.NotFound, "Requested resource not found: Index: %s not found", change.IndexName)
	case u.Update != nil:
		change.applyTo(&x.Capacity)
	case pending != nil && pending != x:
		return apierr.New(apierr.LimitExceeded, oneAtATime)
	default: // this also cancels its creation
		x.State = schema.Deleting
	}
	return nil
}

func (in *updateTableInput) createIndex(t *schema.Table, d *indexDefinition) error {
	types, err := in.AttributeDefinitions.types()
	if err != nil {
		return err
	} else if t.Index(d.IndexName) != nil {
		return apierr.InvalidValue("Attempting to create an index which already exists")
	}
	for _, a := range t.Attributes() {
		if given := types[a.Name]; given != "" && given != a.Type {
			return apierr.InvalidValue("Cannot change the type of key attribute %s from %s to %s", a.Name, a.Type, given)
		}
		types[a.Name] = a.Type
	}
	return d.addTo(t, schema.Index{State: schema.Creating}, types)
}

type timeToLive struct {
	Enabled       *bool
	AttributeName string
}

type updateTimeToLiveInput struct {
	TableName               *string
	TimeToLiveSpecification *timeToLive
}

func (c *call) updateTimeToLive(ctx context.Context, in *updateTimeToLiveInput) (out struct{ TimeToLiveSpecification *timeToLive }, _ error) {
	var v violations
	ttl := in.TimeToLiveSpecification
	if v.required("timeToLiveSpecification", ttl != nil) {
		v.required("timeToLiveSpecification.enabled", ttl.Enabled != nil)
		v.text("timeToLiveSpecification.attributeName", ttl.AttributeName, 1, maxAttributeName)
	}
	_, err := c.alter(ctx, in.TableName, v, func(t *schema.Table) error {
		switch {
		case t.TTL != "" && t.TTL != ttl.AttributeName:
			return apierr.Invalid("TimeToLive is active on a different AttributeName: current AttributeName is %s", t.TTL)
		case *ttl.Enabled && t.TTL != "":
			return apierr.Invalid("TimeToLive is already enabled")
		case *ttl.Enabled:
			t.TTL = ttl.AttributeName
		case t.TTL == "":
			return apierr.Invalid("TimeToLive is already disabled")
		default:
			t.TTL, t.FormerTTL = "", t.TTL
		}
		return nil
	})
	out.TimeToLiveSpecification = ttl
	return out, err
}

type timeToLiveDescription struct {
	TimeToLiveStatus string
	AttributeName    string `json:",omitzero"`
}

func (c *call) describeTimeToLive(ctx context.Context, in *tableInput) (out struct{ TimeToLiveDescription timeToLiveDescription }, _ error) {
	t, err := c.schemaOf(ctx, in.TableName)
	switch {
	case err != nil:
	case t.TTL != "":
		out.TimeToLiveDescription = timeToLiveDescription{"ENABLED", t.TTL}
	case t.FormerTTL != "":
		out.TimeToLiveDescription = timeToLiveDescription{"DISABLING", t.FormerTTL}
	default:
		out.TimeToLiveDescription = timeToLiveDescription{TimeToLiveStatus: "DISABLED"}
	}
	return out, err
}
