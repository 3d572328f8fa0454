package dynamo

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/expr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
)

// writeKind is what a write does to its item.
type writeKind int

const (
	putWrite writeKind = iota
	updateWrite
	deleteWrite
	checkWrite // it only has a condition
)

// writeInput has the parameters of all kinds of writes, alone or in a transaction.
type writeInput struct {
	TableName                           *string               `json:",omitzero"`
	Item, Key                           attr.JSONMap          `json:",omitzero"`
	ConditionExpression                 *string               `json:",omitzero"`
	UpdateExpression                    *string               `json:",omitzero"`
	Expected                            expr.LegacyConditions `json:",omitzero"`
	ConditionalOperator                 string                `json:",omitzero"`
	AttributeUpdates                    expr.LegacyUpdates    `json:",omitzero"`
	ReturnValuesOnConditionCheckFailure string                `json:",omitzero"`
	placeholders
}

// write is a writeInput that has passed all checks that need no schema.
type write struct {
	kind        writeKind
	table       string
	item        attr.Map // of a put, and otherwise the key
	condition   *expr.Condition
	update      *expr.Update
	showsFailed bool // a failed condition comes with the item

	returns string      // the value of ReturnValues
	answer  memory.Hold // of what it returns
}

// parse checks the input. v has the violations of the request's other parameters.
func (in *writeInput) parse(kind writeKind, v violations) (_ *write, err error) {
	w := &write{kind: kind, showsFailed: in.ReturnValuesOnConditionCheckFailure == "ALL_OLD"}
	if w.table, err = tableName(in.TableName); err != nil {
		return nil, err
	}
	given, name := in.Key, "key"
	if kind == putWrite {
		given, name = in.Item, "item"
	}
	v.required(name, given != nil)
	v.required("conditionExpression", kind != checkWrite || in.ConditionExpression != nil)
	v.enum("conditionalOperator", in.ConditionalOperator, "AND", "OR")
	v.enum("returnValuesOnConditionCheckFailure", in.ReturnValuesOnConditionCheckFailure, "ALL_OLD", "NONE")
	if err := v.err(); err != nil {
		return nil, err
	} else if w.item, err = given.Map(); err != nil {
		return nil, err
	} else if kind == putWrite && w.item.Size() > attr.MaxItemSize {
		return nil, apierr.Invalid("Item size has exceeded the maximum allowed size")
	}
	return w, in.parseExpressions(w)
}

func (in *writeInput) parseExpressions(w *write) error {
	expressions := []parameter{{"UpdateExpression", in.UpdateExpression != nil}, {"ConditionExpression", in.ConditionExpression != nil}}
	legacy := []parameter{{"AttributeUpdates", in.AttributeUpdates != nil}, {"Expected", in.Expected != nil}, {"ConditionalOperator", in.ConditionalOperator != ""}}
	if w.kind != updateWrite {
		expressions, legacy = expressions[1:], legacy[1:]
	}
	env, err := in.env(expressions, legacy)
	if err != nil {
		return err
	}
	if w.kind == updateWrite && in.UpdateExpression != nil {
		w.update, err = env.Update(*in.UpdateExpression)
	} else if w.kind == updateWrite {
		w.update, err = in.AttributeUpdates.Update()
	}
	if err != nil {
		return err
	} else if w.condition, err = condition(env, "ConditionExpression", in.ConditionExpression, in.Expected, in.ConditionalOperator); err != nil {
		return err
	}
	return env.CheckUsed()
}

// change checks the write against its table's schema.
func (w *write) change(tables store.Tables) (c store.Change, err error) {
	c.Table, c.Apply = tables[w.table], w.apply
	s := c.Table.Schema
	if w.kind == putWrite {
		if c.Row, err = s.RowOfItem(w.item); err != nil {
			return c, err
		}
		return c, s.CheckIndexKeys(nil, w.item)
	} else if c.Row, err = s.RowOfKey(w.item); err != nil || w.update == nil {
		return c, err
	}
	for _, name := range w.update.Touched().Attributes() {
		if s.Key.Has(name) {
			return c, apierr.InvalidValue("Cannot update attribute %s. This attribute is part of the key", name)
		}
	}
	return c, nil
}

var errConditionFailed = apierr.New(apierr.ConditionFailed, "The conditional request failed")

// apply also reserves the memory of what the write returns, because its answer must not be refused once it has committed.
func (w *write) apply(_ *schema.Table, old attr.Map) (attr.Map, error) {
	item, err := w.evaluate(old)
	if err != nil {
		return nil, err
	}
	if returned := w.returned(old, item); returned != nil {
		err = w.answer.Set(answerCopies * returned.JSONSize())
	}
	return item, err
}

// returned gives the attributes that ReturnValues asks for.
func (w *write) returned(old, item attr.Map) attr.Map {
	switch w.returns {
	case "ALL_OLD":
		return old
	case "ALL_NEW":
		return item
	case "UPDATED_OLD":
		return w.update.Touched().Of(old)
	case "UPDATED_NEW":
		return w.update.Written().Of(item)
	}
	return nil
}

func (w *write) evaluate(old attr.Map) (attr.Map, error) {
	switch holds, err := w.condition.Evaluate(old); {
	case err != nil:
		return nil, err
	case !holds:
		return nil, errConditionFailed
	case w.kind == putWrite:
		return w.item, nil
	case w.kind == deleteWrite:
		return nil, nil
	case w.kind == checkWrite:
		return nil, store.ErrUnchanged
	case old == nil && w.update.OnlyRemoves():
		return nil, nil
	case old == nil:
		return w.update.Apply(w.item)
	}
	return w.update.Apply(old)
}

// failedItem returns the item that goes with the failure of an outcome, if any.
func (w *write) failedItem(o store.Outcome) attr.Map {
	if w.showsFailed && errors.Is(o.Err, errConditionFailed) {
		return o.Old
	}
	return nil
}

// write carries out a write by itself, as one of so many calls that the request makes at the same time.
func (c *call) write(ctx context.Context, w *write, calls int) (r store.Ref, o store.Outcome, _ error) {
	err := c.use(ctx, []string{w.table}, func(tables store.Tables) error {
		change, err := w.change(tables)
		if err != nil {
			return err
		}
		change.Table = change.Table.FanOut(calls)
		if o, err = c.store.Write(ctx, change); err != nil {
			return err
		}
		item, err := newAnswerItems(ctx).encode(w.failedItem(o))
		if err != nil {
			return err
		}
		if item != nil {
			return &detailedError{cause: errConditionFailed, item: item}
		}
		r = change.Ref
		return o.Err
	})
	return r, o, err
}

type itemInput struct {
	writeInput
	ReturnValues string
	capacityOption
	collectionOption
}

type itemOutput struct {
	Attributes            attr.Map           `json:",omitempty"`
	ConsumedCapacity      *consumedCapacity  `json:",omitzero"`
	ItemCollectionMetrics *collectionMetrics `json:",omitzero"`
}

func (c *call) putItem(ctx context.Context, in *itemInput) (itemOutput, error) {
	return c.writeItem(ctx, putWrite, in)
}

func (c *call) updateItem(ctx context.Context, in *itemInput) (itemOutput, error) {
	return c.writeItem(ctx, updateWrite, in)
}

func (c *call) deleteItem(ctx context.Context, in *itemInput) (itemOutput, error) {
	return c.writeItem(ctx, deleteWrite, in)
}

func (c *call) writeItem(ctx context.Context, kind writeKind, in *itemInput) (out itemOutput, _ error) {
	var v violations
	in.capacityOption.check(&v)
	in.collectionOption.check(&v)
	v.enum("returnValues", in.ReturnValues, "ALL_NEW", "UPDATED_OLD", "ALL_OLD", "NONE", "UPDATED_NEW")
	w, err := in.parse(kind, v)
	if err != nil {
		return out, err
	} else if kind != updateWrite && in.ReturnValues != "" && in.ReturnValues != "NONE" && in.ReturnValues != "ALL_OLD" {
		return out, apierr.Invalid("ReturnValues can only be ALL_OLD or NONE")
	}
	w.returns, w.answer = in.ReturnValues, memory.NewHold(ctx)
	r, o, err := c.write(ctx, w, 1)
	if err != nil {
		return out, err
	}
	out.Attributes = w.returned(o.Old, o.New)
	m := meter{capacityOption: in.capacityOption}
	m.write(r, o)
	out.ConsumedCapacity, out.ItemCollectionMetrics = m.only(), in.metrics(r.Table.Schema, w.item)
	return out, nil
}
