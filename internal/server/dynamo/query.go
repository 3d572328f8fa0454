package dynamo

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/expr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/kv"
)

// The values of Select.
const (
	selectSpecific  = "SPECIFIC_ATTRIBUTES"
	selectCount     = "COUNT"
	selectAll       = "ALL_ATTRIBUTES"
	selectProjected = "ALL_PROJECTED_ATTRIBUTES"
)

const maxSegments = 1_000_000

// rangeInput has the parameters that Query and Scan share.
type rangeInput struct {
	TableName, IndexName *string
	Select               string
	Limit                *int64
	ExclusiveStartKey    attr.JSONMap
	FilterExpression     *string
	ConditionalOperator  string
	getOptions
	capacityOption
}

type rangeOutput struct {
	items               []json.RawMessage // nil if the answer only counts them
	Count, ScannedCount int
	LastEvaluatedKey    attr.Map          `json:",omitzero"`
	ConsumedCapacity    *consumedCapacity `json:",omitzero"`
}

// add counts an item, and encodes it if the answer has items.
func (out *rangeOutput) add[T attr.Item](answer *answerItems, item T) error {
	if out.items != nil {
		raw, err := answer.marshal(item)
		if err != nil {
			return err
		}
		out.items = append(out.items, raw)
	}
	out.Count++
	return nil
}

// encode joins the items itself, because package json would parse each of them again.
func (out *rangeOutput) encode() []byte {
	others := encode(out)
	if out.items == nil {
		return others
	}
	const before, after = `{"Items":[`, `],`
	size := len(before) + len(after) + len(others)
	for _, item := range out.items {
		size += len(item) + len(`,`)
	}
	b := append(make([]byte, 0, size), before...)
	for i, item := range out.items {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, item...)
	}
	return append(append(b, after...), others[len(`{`):]...)
}

// rangeRead is a query or a scan that has passed all checks that need no schema.
type rangeRead struct {
	*rangeInput
	table, index string
	start        attr.Map // may be nil
	filter       *expr.Condition
	projection   *expr.Projection
	descending   bool
	// rows returns those of the whole query or segment. outside is the error for a start that is not among them.
	rows    func(schema.View) (kv.Interval, error)
	outside error
}

// begin checks the table's name, and the constraints of the shared parameters together with those in v.
func (in *rangeInput) begin(v violations) (_ *rangeRead, err error) {
	r := &rangeRead{rangeInput: in}
	if r.table, err = tableName(in.TableName); err != nil {
		return nil, err
	} else if in.IndexName != nil {
		r.index = *in.IndexName
		v.name("indexName", r.index)
	}
	in.check(&v)
	v.enum("select", in.Select, selectSpecific, selectCount, selectAll, selectProjected)
	v.enum("conditionalOperator", in.ConditionalOperator, "AND", "OR")
	if err := v.err(); err != nil || in.ExclusiveStartKey == nil {
		return r, err
	}
	r.start, err = in.ExclusiveStartKey.Map()
	return r, err
}

// env returns the placeholders, given the parameters that only Query or Scan has.
func (r *rangeRead) env(expressions []parameter, legacy ...parameter) (*expr.Env, error) {
	return r.placeholders.env(
		append([]parameter{{"ProjectionExpression", r.ProjectionExpression != nil}, {"FilterExpression", r.FilterExpression != nil}}, expressions...),
		append([]parameter{{"AttributesToGet", r.AttributesToGet != nil}, {"ConditionalOperator", r.ConditionalOperator != ""}}, legacy...))
}

// parseOutput reads the filter and the projection, which are the last expressions.
func (r *rangeRead) parseOutput(env *expr.Env, legacyFilter expr.LegacyConditions) (err error) {
	if r.filter, err = condition(env, "FilterExpression", r.FilterExpression, legacyFilter, r.ConditionalOperator); err != nil {
		return err
	} else if r.projection, err = r.selection.projection(env); err != nil {
		return err
	}
	switch {
	case r.projection == nil && r.Select == selectSpecific:
		return apierr.Invalid("Must specify the AttributesToGet or ProjectionExpression when choosing to get SPECIFIC_ATTRIBUTES")
	case r.projection != nil && cmp.Or(r.Select, selectSpecific) != selectSpecific:
		return apierr.Invalid("Cannot specify the AttributesToGet or ProjectionExpression when choosing to get %s", r.Select)
	case r.index == "" && r.Select == selectProjected:
		return apierr.Invalid("ALL_PROJECTED_ATTRIBUTES can be used only when Querying using an IndexName")
	}
	return env.CheckUsed()
}

type queryInput struct {
	rangeInput
	KeyConditionExpression     *string
	KeyConditions, QueryFilter expr.LegacyConditions
	ScanIndexForward           *bool
}

func (c *call) query(ctx context.Context, in *queryInput) (out []byte, _ error) {
	var v violations
	if in.Limit != nil {
		v.bounds("", "Limit", "value", *in.Limit, 1, math.MaxInt32)
	}
	r, err := in.begin(v)
	if err != nil {
		return out, err
	}
	// KeyConditions is the one legacy parameter that may go with other expressions, as in Vault's queries.
	env, err := r.env([]parameter{{"KeyConditionExpression", in.KeyConditionExpression != nil}},
		parameter{"QueryFilter", in.QueryFilter != nil}, parameter{"KeyConditions", in.KeyConditions != nil && in.KeyConditionExpression != nil})
	if err != nil {
		return out, err
	}
	keys, err := condition(env, "KeyConditionExpression", in.KeyConditionExpression, in.KeyConditions, "")
	if err != nil {
		return out, err
	} else if keys == nil {
		return out, apierr.Invalid("Either the KeyConditions or KeyConditionExpression parameter must be specified in the request.")
	}
	terms, err := keys.KeyTerms()
	if err != nil {
		return out, err
	} else if err := r.parseOutput(env, in.QueryFilter); err != nil {
		return out, err
	}
	r.descending = in.ScanIndexForward != nil && !*in.ScanIndexForward
	r.outside = apierr.Invalid("The provided starting key is outside query boundaries based on provided conditions")
	r.rows = func(view schema.View) (kv.Interval, error) {
		rows, err := view.Query(terms)
		if names := r.filter.Attributes(); err == nil && slices.ContainsFunc(names, view.Key().Has) {
			err = apierr.Invalid("Filter Expression can only contain non-primary key attributes: Primary key attribute: %s", names[slices.IndexFunc(names, view.Key().Has)])
		}
		return rows, err
	}
	return c.readRange(ctx, r)
}

type scanInput struct {
	rangeInput
	ScanFilter             expr.LegacyConditions
	Segment, TotalSegments *int64
}

// segment returns which of how many segments the scan reads.
func (in *scanInput) segment() (segment, total int64, _ error) {
	switch {
	case in.Segment == nil && in.TotalSegments == nil:
		return 0, 1, nil
	case in.TotalSegments == nil:
		return 0, 0, apierr.Invalid("The TotalSegments parameter is required but was not present in the request when Segment parameter is present")
	case in.Segment == nil:
		return 0, 0, apierr.Invalid("The Segment parameter is required but was not present in the request when parameter TotalSegments is present")
	case *in.Segment >= *in.TotalSegments:
		return 0, 0, apierr.Invalid("The Segment parameter is zero-based and must be less than parameter TotalSegments: Segment: %d is not less than TotalSegments: %d", *in.Segment, *in.TotalSegments)
	}
	return *in.Segment, *in.TotalSegments, nil
}

func (c *call) scan(ctx context.Context, in *scanInput) (out []byte, _ error) {
	var v violations
	v.number("limit", in.Limit, 1, math.MaxInt32)
	v.number("segment", in.Segment, 0, maxSegments-1)
	v.number("totalSegments", in.TotalSegments, 1, maxSegments)
	r, err := in.begin(v)
	if err != nil {
		return out, err
	}
	segment, total, err := in.segment()
	if err != nil {
		return out, err
	}
	env, err := r.env(nil, parameter{"ScanFilter", in.ScanFilter != nil})
	if err != nil {
		return out, err
	} else if err := r.parseOutput(env, in.ScanFilter); err != nil {
		return out, err
	}
	r.outside = apierr.Invalid("The provided starting key is invalid: The provided Exclusive start key does not map to the provided Segment and TotalSegments values.")
	r.rows = func(view schema.View) (kv.Interval, error) { return view.Segment(segment, total), nil }
	return c.readRange(ctx, r)
}

// plan checks the read against its table's schema.
func (r *rangeRead) plan(t *store.Table) (p store.Range, err error) {
	p = store.Range{Table: t, Descending: r.descending, Consistent: r.ConsistentRead}
	if p.View, err = t.Schema.View(r.index); err != nil {
		return p, err
	} else if err := r.checkGlobal(p.View); err != nil {
		return p, err
	} else if p.Rows, err = r.rows(p.View); err != nil {
		return p, err
	}
	p.KeysOnly = r.needsOnlyKeys(p.View)
	if r.Limit != nil {
		p.Limit = int(*r.Limit)
	}
	if r.start == nil {
		return p, nil
	}
	start, err := p.View.Position(r.start)
	if err != nil {
		return p, err
	} else if !p.Rows.Contains(start) {
		return p, r.outside
	}
	p.After(start)
	return p, nil
}

// needsOnlyKeys reports whether the answer follows from the key attributes of an index's items.
func (r *rangeRead) needsOnlyKeys(v schema.View) bool {
	if v.Index == nil {
		return false
	}
	showsOnlyKeys := v.Index.Projection == schema.KeysOnly
	isOther := func(name string) bool { return !v.Table.Key.Has(name) && !v.Key().Has(name) }
	switch {
	case showsOnlyKeys && v.Global():
		return true
	case slices.ContainsFunc(r.filter.Attributes(), isOther), slices.ContainsFunc(r.projection.Attributes(), isOther):
		return false
	case showsOnlyKeys:
		return r.Select != selectAll
	}
	m := meter{capacityOption: r.capacityOption} // capacity goes by the size of all that the index shows
	return (r.Select == selectCount || r.projection != nil) && !m.wanted()
}

// checkGlobal refuses what DynamoDB cannot do in a global index, so that an application that works here works there too.
func (r *rangeRead) checkGlobal(v schema.View) error {
	hidden := slices.DeleteFunc(r.projection.Attributes(), v.Shows)
	switch {
	case !v.Global():
	case r.ConsistentRead:
		return apierr.Invalid("Consistent reads are not supported on global secondary indexes")
	case r.Select == selectAll && !v.ShowsAll():
		return apierr.InvalidValue("Select type ALL_ATTRIBUTES is not supported for global secondary index %s because its projection type is not ALL", r.index)
	case len(hidden) > 0:
		return apierr.InvalidValue("Global secondary index %s does not project %v", r.index, hidden)
	}
	return nil
}

func (c *call) readRange(ctx context.Context, r *rangeRead) ([]byte, error) {
	var out rangeOutput
	err := c.use(ctx, []string{r.table}, func(tables store.Tables) error {
		p, err := r.plan(tables[r.table])
		if err != nil {
			return err
		}
		out, c.target.rows = rangeOutput{}, p.Rows
		if r.Select != selectCount {
			out.items = []json.RawMessage{}
		}
		answer := newAnswerItems(ctx)
		if r.filter == nil && r.projection == nil && p.View.ShowsAll() {
			p.YieldChecked = func(item attr.Checked) error { return out.add(answer, item) }
		}
		page, err := c.store.ReadPage(ctx, p, func(item attr.Map) error {
			item, err := r.output(p.View, item)
			if item == nil {
				return err
			}
			return out.add(answer, item)
		})
		m := meter{capacityOption: r.capacityOption}
		m.read(p.View, page.Size, r.ConsistentRead)
		out.ScannedCount, out.LastEvaluatedKey, out.ConsumedCapacity = page.Scanned, page.Last, m.only()
		return err
	})
	if err != nil {
		return nil, err
	}
	return out.encode(), nil
}

// output returns what the answer has of an item, or nil if the filter drops it. Only a local index can reach attributes that it does not project.
func (r *rangeRead) output(v schema.View, item attr.Map) (attr.Map, error) {
	if v.Global() {
		item = v.Project(item)
	}
	switch holds, err := r.filter.Evaluate(item); {
	case !holds:
		return nil, err
	case r.projection != nil || r.Select == selectAll || v.Global():
		return r.projection.Of(item), nil
	}
	return v.Project(item), nil
}
