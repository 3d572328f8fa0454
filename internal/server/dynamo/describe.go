package dynamo

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
)

// account is the one to which all tables belong. AWS uses it in examples, so it is nobody's.
const account = "111122223333"

// defaultWarm is the warm throughput that DynamoDB reports of a new table that is paid per request.
var defaultWarm = schema.Units{Read: 12000, Write: 4000}

// A description has every field, because tools such as Terraform wait for ever on a missing one.
// Only DescribeTable fills in the counts and sizes.
type tableDescription struct {
	TableName, TableArn, TableStatus string
	TableID                          string `json:"TableId"`
	CreationDateTime                 int64
	AttributeDefinitions             attributeDefinitions
	KeySchema                        keySchema
	ItemCount, TableSizeBytes        int64
	DeletionProtectionEnabled        bool
	BillingModeSummary               struct{ BillingMode string }
	TableClassSummary                struct{ TableClass string }
	LocalSecondaryIndexes            []indexDescription       `json:",omitzero"`
	GlobalSecondaryIndexes           []globalIndexDescription `json:",omitzero"`
	throughputDescription
	latestStream
}

type indexDescription struct {
	IndexName, IndexArn       string
	KeySchema                 keySchema
	Projection                projectionDefinition
	ItemCount, IndexSizeBytes int64
}

type globalIndexDescription struct {
	indexDescription
	IndexStatus schema.State
	Backfilling bool `json:",omitzero"`
	throughputDescription
}

type throughputDescription struct {
	ProvisionedThroughput struct{ ReadCapacityUnits, WriteCapacityUnits, NumberOfDecreasesToday int64 }
	OnDemandThroughput    struct{ MaxReadRequestUnits, MaxWriteRequestUnits int64 } `json:",omitzero"`
	WarmThroughput        struct {
		ReadUnitsPerSecond, WriteUnitsPerSecond int64
		Status                                  schema.State
	}
}

func describeThroughput(c schema.Capacity) (d throughputDescription) {
	d.ProvisionedThroughput.ReadCapacityUnits, d.ProvisionedThroughput.WriteCapacityUnits = c.Provisioned.Read, c.Provisioned.Write
	if c.Maximum != (schema.Units{}) { // -1 says that there is no maximum
		d.OnDemandThroughput.MaxReadRequestUnits, d.OnDemandThroughput.MaxWriteRequestUnits = cmp.Or(c.Maximum.Read, -1), cmp.Or(c.Maximum.Write, -1)
	}
	d.WarmThroughput.ReadUnitsPerSecond = cmp.Or(c.Warm.Read, c.Provisioned.Read, defaultWarm.Read)
	d.WarmThroughput.WriteUnitsPerSecond = cmp.Or(c.Warm.Write, c.Provisioned.Write, defaultWarm.Write)
	d.WarmThroughput.Status = schema.Active
	return d
}

// tableARN has the request's own region, because tables have none.
func (c *call) tableARN(name string) string {
	return "arn:aws:dynamodb:" + c.signature.Region + ":" + account + ":table/" + name
}

func (c *call) describe(t *schema.Table) tableDescription {
	d := tableDescription{TableName: t.Name, TableID: t.ID, TableStatus: string(schema.Active), CreationDateTime: t.Created,
		TableArn:  c.tableARN(t.Name),
		KeySchema: describeKey(t.Key), DeletionProtectionEnabled: t.Protected, throughputDescription: describeThroughput(t.Capacity)}
	d.BillingModeSummary.BillingMode, d.TableClassSummary.TableClass = provisioned, cmp.Or(t.Class, "STANDARD")
	if t.OnDemand {
		d.BillingModeSummary.BillingMode = payPerRequest
	}
	d.latestStream = c.describeLatestStream(t)
	buildsLocal := slices.ContainsFunc(t.Indexes, func(x schema.Index) bool { return x.Local && x.State != schema.Active })
	if t.PendingStream() != nil || buildsLocal { // applications wait for ACTIVE before they expect records, and a local index has no status
		d.TableStatus = "UPDATING"
	}
	if t.Deleting {
		d.TableStatus = string(schema.Deleting)
	}
	for _, a := range t.Attributes() {
		d.AttributeDefinitions = append(d.AttributeDefinitions, attributeDefinition{a.Name, string(a.Type)})
	}
	for _, x := range t.Indexes {
		index := indexDescription{IndexName: x.Name, IndexArn: d.TableArn + "/index/" + x.Name, KeySchema: describeKey(x.Key), Projection: projectionDefinition{x.Projection, x.Included}}
		if x.Local {
			d.LocalSecondaryIndexes = append(d.LocalSecondaryIndexes, index)
		} else {
			d.GlobalSecondaryIndexes = append(d.GlobalSecondaryIndexes, globalIndexDescription{index, x.State, x.State == schema.Creating, describeThroughput(x.Capacity)})
		}
	}
	return d
}
