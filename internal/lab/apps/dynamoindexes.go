package apps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// Each index is named after the attribute that is its key.
const (
	globalKey    = "byGlobal"
	localKey     = "byLocal"
	transientKey = "byTransient" // of the global index that comes and goes
)

// Records are the items that scans check. Each has one value in the keys of all indexes, and half of them never change.
const (
	recordPrefix     = "record"
	recordCount      = 48
	recordPartitions = 12
)

// dynamoTable is the table of all workloads, whose key is p and s.
type dynamoTable struct {
	*dynamoRun
	rows    *Dataset // the Tagma table; its ledger has the records
	created model.Moment
	exists  bool
	filled  int // records; like exists, it is guarded by dynamoRun.creating

	payments model.Payments
}

func keySchema(names ...string) (elements []fields) {
	for i, name := range names {
		elements = append(elements, fields{"AttributeName": name, "KeyType": []string{"HASH", "RANGE"}[i]})
	}
	return elements
}

func stringAttributes(names ...string) (definitions []fields) {
	for _, name := range names {
		definitions = append(definitions, fields{"AttributeName": name, "AttributeType": "S"})
	}
	return definitions
}

func indexOn(key ...string) fields {
	return fields{"IndexName": key[len(key)-1], "KeySchema": keySchema(key...), "Projection": fields{"ProjectionType": "ALL"}}
}

// create does whatever earlier calls have left undone.
func (t *dynamoTable) create(ctx context.Context) error {
	if !t.exists {
		_, err := t.failOver(ctx, "CreateTable", fields{"TableName": t.rows.Name, "BillingMode": "PAY_PER_REQUEST",
			"KeySchema": keySchema("p", "s"), "AttributeDefinitions": stringAttributes("p", "s", globalKey, localKey),
			"GlobalSecondaryIndexes": []fields{indexOn(globalKey)}, "LocalSecondaryIndexes": []fields{indexOn("p", localKey)}}, nil)
		if err != nil && !hasCode(err, apierr.InUse) {
			return err
		}
		t.exists = true
	}
	for ; t.filled < recordCount; t.filled++ {
		operation, input, observe := t.recordRequest(t.filled, t.Unique("v"))
		if _, err := t.failOver(ctx, operation, input, observe); err != nil {
			return err
		}
	}
	return nil
}

func nameOf(it item) string { return it["p"] + "/" + it["s"] }

// recordRequest puts a record, or deletes it if the value is empty.
func (t *dynamoTable) recordRequest(n int, value string) (operation string, _ fields, _ observer) {
	it := item{"p": fmt.Sprint(recordPrefix, n%recordPartitions), "s": fmt.Sprint(n)}
	observe := func() func(model.Outcome, *dynamoAnswer) {
		end := t.rows.Ledger.Write(nameOf(it), value)
		return func(o model.Outcome, _ *dynamoAnswer) { end(o) }
	}
	if value == "" {
		return "DeleteItem", fields{"TableName": t.rows.Name, "Key": it}, observe
	}
	it[globalKey], it[localKey], it[transientKey] = value, value, value
	return "PutItem", fields{"TableName": t.rows.Name, "Item": it}, observe
}

func (t *dynamoTable) rewrite(ctx context.Context) error {
	return t.rewriteAt(ctx, rand.IntN(dynamoGateways))
}

func (t *dynamoTable) rewriteAt(ctx context.Context, gateway int) error {
	value := t.Unique("v")
	if rand.IntN(5) == 0 {
		value = ""
	}
	operation, input, observe := t.recordRequest(rand.IntN(recordCount/2), value)
	_, err := t.call(ctx, gateway, operation, input, observe)
	return err
}

// scan reads the table, or an index, in a random number of segments. Each page comes from any gateway.
// It returns the values of one attribute.
func (t *dynamoTable) scan(ctx context.Context, index, attribute string) (model.Scanned, error) {
	found, segments := model.Scanned{}, 1+rand.IntN(3)
	for segment := range segments {
		input := fields{"TableName": t.rows.Name, "Segment": segment, "TotalSegments": segments, "ConsistentRead": index == "" || index == localKey}
		if index != "" {
			input["IndexName"] = index
		}
		for more := true; more; {
			input["Limit"] = 1 + rand.IntN(recordCount/2)
			page, err := t.failOver(ctx, "Scan", input, nil)
			if err != nil {
				return nil, err
			}
			for _, it := range page.Items {
				if value, ok := it[attribute]; ok || index != "" || strings.HasPrefix(it["p"], recordPrefix) {
					found[nameOf(it)] = append(found[nameOf(it)], value)
				}
			}
			input["ExclusiveStartKey"], more = page.LastEvaluatedKey, len(page.LastEvaluatedKey) > 0
		}
	}
	return found, nil
}

func (t *dynamoTable) scanAny(ctx context.Context) error {
	return t.checkScan(ctx, []string{"", "", globalKey, localKey}[rand.IntN(4)])
}

func (t *dynamoTable) checkScan(ctx context.Context, index string) error {
	called, event := model.Now(), EventTableScans
	if index != "" {
		event = EventIndexScans
	}
	found, err := t.scan(ctx, index, cmp.Or(index, globalKey))
	if err != nil {
		return err
	}
	maps.DeleteFunc(found, func(name string, _ []string) bool { return !strings.HasPrefix(name, recordPrefix) })
	return t.countSuccess(event, t.rows.Ledger.CheckScan(found, model.Since(called), index != ""))
}

// auditIndexes compares the lasting indexes with the table, as an application sees them once writes have settled.
func (t *dynamoTable) auditIndexes(ctx context.Context) error {
	for _, index := range []string{globalKey, localKey} {
		var scans [3]model.Scanned
		for i, of := range []string{"", index, ""} {
			var err error
			if scans[i], err = t.scan(ctx, of, index); err != nil {
				return err
			}
		}
		if !maps.EqualFunc(scans[0], scans[2], slices.Equal) {
			return errors.New("the writes have not settled")
		} else if err := model.CheckIndex(index, scans[1], scans[0]); err != nil {
			return err
		}
	}
	return nil
}

// auditEntries compares the stored entries with the items in a snapshot. It needs no pause in the writes,
// and finds entries that are left over, which the API would skip.
func (t *dynamoTable) auditEntries(ctx context.Context) error {
	if !async.Sleep(ctx, time.Second) {
		return ctx.Err()
	}
	return t.checkSnapshot(ctx)
}

func (t *dynamoTable) checkSnapshot(ctx context.Context) error {
	rows, err := t.rows.Snapshot(ctx)
	if err != nil {
		return err
	}
	return t.countSuccess(EventEntryAudits, checkEntries(rows))
}

// checkEntries judges all rows of a table. Only an index that is being built or deleted may differ from its items.
func checkEntries(rows []kv.KV) error {
	at := slices.IndexFunc(rows, func(row kv.KV) bool { return slices.Equal(row.Key, schema.Row) })
	if at < 0 {
		return model.Durability.Violated("a DynamoDB table has lost its schema")
	}
	table, err := schema.Decode(rows[at].Value)
	if err != nil {
		return err
	}
	unsettled := table.Pending()
	found, implied := model.Scanned{}, model.Scanned{}
	for _, row := range rows {
		if row.Key[0] == 'x' && (unsettled == nil || !unsettled.Entries().Contains(row.Key)) {
			found[string(row.Value)] = append(found[string(row.Value)], string(row.Key))
		}
		if !schema.Items.Contains(row.Key) {
			continue
		}
		it, err := attr.Decode(row.Value)
		if err != nil {
			return err
		}
		var entries []string
		for _, x := range table.Indexes {
			if entry := x.Entry(it, row.Key); entry != nil && x.State == schema.Active {
				entries = append(entries, string(entry))
			}
		}
		implied[string(row.Key)] = slices.Sorted(slices.Values(entries))
	}
	for _, entries := range found {
		slices.Sort(entries)
	}
	return model.CheckIndex("that is stored", found, implied)
}

// indexTime bounds the wait for an index. It covers the lock of a gateway that was stopped, and the others' next visit.
const indexTime = 40 * time.Second

// rebuildIndex deletes an index, and creates it while a gateway that knows the table without it is paused. That one then writes.
func (t *dynamoTable) rebuildIndex(ctx context.Context) error {
	if err := t.changeIndex(ctx, "", fields{"Delete": fields{"IndexName": transientKey}}); err != nil {
		return err
	}
	n := rand.IntN(dynamoGateways)
	if _, err := t.call(ctx, n, "DescribeTable", fields{"TableName": t.rows.Name}, nil); err != nil {
		return err
	}
	if err := t.whilePaused(&t.gateways[n], func() error { return t.changeIndex(ctx, "ACTIVE", fields{"Create": indexOn(transientKey)}) }); err != nil {
		return err
	}
	err := repeatAll(ctx, 0, slices.Repeat([]Step{func(ctx context.Context) error { return t.rewriteAt(ctx, n) }}, burstCallers)...)
	if isViolation(err) {
		return err
	}
	err = t.countSuccess(EventPausedIndexes, errors.Join(t.checkSnapshot(ctx), t.checkScan(ctx, transientKey)))
	async.Sleep(ctx, 5*time.Second) // in which all gateways work
	return err
}

func (t *dynamoTable) whilePaused(g *dynamoGateway, meanwhile func() error) error {
	defer g.stopped.lock()()
	if !g.Running() {
		return fmt.Errorf("%s does not run", g.name)
	}
	g.paused.Store(true)
	defer g.paused.Store(false)
	t.Log.Printf("%s is paused", g.name)
	defer t.Log.Printf("%s continues", g.name)
	return g.WhilePaused(meanwhile)
}

// changeIndex asks for a change of the transient index until that has a status, which is empty once it is gone.
func (t *dynamoTable) changeIndex(ctx context.Context, want string, change fields) error {
	ctx, cancel := context.WithTimeout(ctx, indexTime)
	defer cancel()
	for {
		described, err := t.failOver(ctx, "DescribeTable", fields{"TableName": t.rows.Name}, nil)
		status := ""
		for _, x := range described.Table.GlobalSecondaryIndexes {
			if x.IndexName == transientKey {
				status = x.IndexStatus
			}
		}
		if err == nil && status == want {
			return nil
		} else if err == nil && (status == "" || status == "ACTIVE") {
			input := fields{"TableName": t.rows.Name, "GlobalSecondaryIndexUpdates": []fields{change}}
			if want != "" {
				input["AttributeDefinitions"] = stringAttributes(transientKey)
			}
			if _, err = t.failOver(ctx, "UpdateTable", input, nil); err != nil {
				err = errors.New(err.Error()) // a repeated deletion may rightly find nothing
			}
		}
		if isViolation(err) || !async.Sleep(ctx, time.Second/2) {
			return errors.Join(fmt.Errorf("the index has not reached the status %q", want), err)
		}
	}
}
