package apps

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/server/dynamo"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/internal/tool/records"
)

// EventImports is an event of the application DynamoDB.
const EventImports = "loads of an incremental export"

// importRecords puts and deletes records of its own, as `tagma load` does it. The scans and audits check them with all others.
func (t *dynamoTable) importRecords(ctx context.Context) error {
	if !async.Sleep(ctx, 2*time.Second) {
		return ctx.Err()
	}
	definition, err := store.New(t.client, dynamo.DefaultKeyspace, store.Options{}).Describe(ctx, t.rows.Name)
	if err != nil {
		return err
	}
	to := dynamoitems.Destination{Client: t.client, Keyspace: dynamo.DefaultKeyspace, Name: t.rows.Name, Schema: definition}
	if to.Rows, err = t.rows.Client.Table(ctx, to.Name); err != nil {
		return err
	}
	writer, err := dynamoitems.OpenWriter(ctx, to)
	if err != nil {
		return err
	}
	var text strings.Builder
	var ends []func(model.Outcome)
	for n := range 4 {
		name, value := item{"p": fmt.Sprint(recordPrefix, "-imported", n), "s": "0"}, ""
		key := fmt.Sprintf(`"p":{"S":%q},"s":{"S":%q}`, name["p"], name["s"])
		fmt.Fprintf(&text, `{"Metadata":{},"Keys":{%s}`, key)
		if rand.IntN(4) > 0 {
			value = t.Unique("v")
			fmt.Fprintf(&text, `,"NewImage":{%s,%q:{"S":%q},%q:{"S":%[3]q},%[5]q:{"S":%[3]q}}`, key, globalKey, value, localKey, transientKey)
		}
		text.WriteString("}\n")
		ends = append(ends, t.rows.Ledger.Write(nameOf(name), value))
	}
	job := records.Job{Note: t.Log.Printf, Progress: func(int64, int) {}, Options: records.Options{Items: dynamoitems.Parser(definition, "export")},
		Loader: writer.Loader(CallTimeout)}
	outcome := model.Done
	if _, err = job.Run(ctx, strings.NewReader(text.String())); err != nil {
		outcome = model.Unknown // a load is not atomic
	}
	for _, end := range ends {
		end(outcome)
	}
	return t.countSuccess(EventImports, err)
}
