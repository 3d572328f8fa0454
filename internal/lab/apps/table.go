package apps

import (
	"context"
	"time"
)

// Step makes a few calls, and checks their answers. An error that is no *model.Violation is a failed call, which faults may cause.
type Step func(context.Context) error

// Application is one kind of workload.
type Application struct {
	Name    string
	Callers int
	Period  time.Duration // the mean pause between two steps of a caller

	setUp    func(*Run, context.Context) error // before any fault; may be nil
	caller   func(*Run) Step                   // no two steps of one caller overlap
	competes bool                              // with others for the bank's keys
	hasty    bool                              // see Options.Impatient
	private  bool                              // its data is in no Dataset, so a rebuilt cluster voids its checks
}

// The applications to which other code refers.
const (
	DynamoDB  = "dynamodb"
	Etcd      = "etcd"
	Fleet     = "fleet"
	Fraud     = "fraud"
	Streams   = "streams"
	Tenant    = "tenant"
	abandoner = "abandon"
)

// DynamoDBCallers is the number of callers with which DynamoDB runs each of its workloads once.
const DynamoDBCallers = len(dynamoWorkloads)

// StreamsCallers is the same for Streams.
const StreamsCallers = len(streamWorkloads)

// All is the table of applications. One entry here runs in mix and in the whole-system test.
var All = []Application{
	{Name: "puts", Callers: 2, Period: time.Second, caller: (*Run).puts, hasty: true},
	{Name: "keys", Callers: 2, Period: time.Second, setUp: (*Run).openShop, caller: (*Run).keys},
	{Name: "bank", Callers: 4, Period: time.Second, caller: (*Run).transfers, competes: true, hasty: true},
	{Name: "hot-key", Callers: 1, Period: 2 * time.Second, caller: (*Run).hotKey, competes: true, hasty: true},
	{Name: "read-only", Callers: 1, Period: 2 * time.Second, caller: (*Run).readOnlyTxns, competes: true, hasty: true},
	{Name: abandoner, Callers: 1, Period: 3 * time.Second, caller: (*Run).abandon, competes: true},
	{Name: "crash", Callers: 1, Period: 4 * time.Second, caller: (*Run).crashes},
	{Name: Fraud, Callers: 1, Period: time.Second, setUp: (*Run).openSwindler, caller: (*Run).commitFrauds},
	{Name: Tenant, Callers: 1, Period: 3 * time.Second, setUp: (*Run).openTenant, caller: (*Run).hostileTenant},
	{Name: "update", Callers: 2, Period: 2 * time.Second, caller: (*Run).updates, competes: true, hasty: true},
	{Name: "pairs", Callers: 1, Period: time.Second, caller: (*Run).putPairs, hasty: true, private: true},
	{Name: "histories", Callers: 1, Period: 4 * time.Second, caller: (*Run).histories},
	{Name: "snapshots", Callers: 1, Period: 3 * time.Second, caller: (*Run).snapshots, competes: true, hasty: true},
	{Name: "leases", Callers: 2, Period: time.Second, caller: (*Run).leases, hasty: true},
	{Name: "locks", Callers: 2, Period: 2 * time.Second, caller: (*Run).locks},
	{Name: "watches", Callers: 1, Period: time.Second, caller: (*Run).watches},
	{Name: "subscriptions", Callers: 1, Period: time.Second, caller: (*Run).subscriptions},
	{Name: "feeds", Callers: 1, Period: time.Second, setUp: (*Run).openShop, caller: (*Run).feeds},
	{Name: "growth", Callers: 1, Period: time.Second, setUp: (*Run).createGrowth, caller: (*Run).grow, hasty: true, private: true},
	{Name: Fleet, Callers: 1, Period: 2 * time.Second, setUp: (*Run).enrolFleet, caller: (*Run).fleetChanges},
	{Name: "lists", Callers: 2, Period: 2 * time.Second, caller: (*Run).lists},
	{Name: "cache", Callers: 1, Period: 2 * time.Second, caller: (*Run).caches},
	{Name: "catalog", Callers: 1, Period: 3 * time.Second, caller: (*Run).changeCatalog, hasty: true, private: true},
	{Name: "compaction", Callers: 1, Period: 2 * time.Second, caller: (*Run).compactBlobs, private: true},
	{Name: "undo", Callers: 1, Period: 3 * time.Second, caller: (*Run).undoMistakes},
	{Name: "verified", Callers: 1, Period: time.Second, caller: (*Run).verifiedReads},
	{Name: "stale", Callers: 1, Period: 2 * time.Second, caller: (*Run).staleReads},
	{Name: Etcd, Callers: 1, Period: time.Second, setUp: (*Run).openVault, caller: (*Run).etcdCalls},
	{Name: "http", Callers: 1, Period: 2 * time.Second, setUp: (*Run).serveTables, caller: (*Run).httpBatches},
	{Name: DynamoDB, Callers: DynamoDBCallers, Period: 2 * time.Second, setUp: (*Run).startDynamoDB, caller: (*Run).dynamoCalls},
	{Name: Streams, Callers: StreamsCallers, Period: time.Second, setUp: (*Run).startStreams, caller: (*Run).streamCalls},
	{Name: "reader", Callers: 1, Period: 3 * time.Second, setUp: (*Run).openReader, caller: (*Run).scans, competes: true},
}
