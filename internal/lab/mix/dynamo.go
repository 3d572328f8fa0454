package mix

import (
	"bytes"
	"context"
	"maps"
	"os/exec"
	"time"

	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/server/dynamo"
)

const eventLiarNoticed = "gateway processes that have logged a lie"

// DynamoDB returns a run in which applications use DynamoDB's API through a caller, beside kills, a liar,
// and splits and moves of their table.
func DynamoDB(caller apps.DynamoDBCaller, faults time.Duration) Options {
	required := map[string]int{"kill": 2, eventSplit: 1, eventMoved: 2, apps.EventGatewayKills: 2, apps.EventPausedIndexes: 1, apps.EventItemHistories: 3, apps.EventPayments: 10,
		apps.EventTokenRepeats: 1, apps.EventAudits: 3, apps.EventTableScans: 3, apps.EventIndexScans: 3, apps.EventEntryAudits: 3, apps.EventImports: 3,
		apps.EventAttempts: 1, apps.EventRetries: 1, apps.EventUnanswered: 1, apps.EventServerErrors: 0, eventLiarNoticed: 1}
	return Options{
		Entries: []string{apps.DynamoDB, "split", "move", "kill"},
		Time:    faults,
		preset: preset{accountCount: 2, shardCount: 8, // with maxSplits, that bounds the shards of the DynamoDB table too
			steadyLiar: true, movesBank: true, dynamoCaller: caller, required: required,
			pacing: map[string]pacing{apps.DynamoDB: {apps.DynamoDBCallers, 200 * time.Millisecond},
				"split": {period: 10 * time.Second}, "move": {period: 3 * time.Second}, "kill": {period: 8 * time.Second}}},
	}
}

// beforeStreamRestore must have occurred when the preset Streams compares the copies with the table, and restores it.
var beforeStreamRestore = map[string]int{"kill": 2, eventSplit: 2, eventMoved: 2, eventLiarNoticed: 1, apps.EventGatewayKills: 2,
	apps.EventLagged: 1, apps.EventResumed: 5, apps.EventRecords: 100, apps.EventRetries: 1, apps.EventUnanswered: 1}

// Streams returns a run in which consumers read a table's stream through a caller, beside kills, a liar,
// and splits and moves of that table. It is then restored.
func Streams(caller apps.DynamoDBCaller, faults time.Duration) Options {
	required := map[string]int{apps.EventCopies: 1, apps.EventStreamEnded: 2, apps.EventRestoredRecords: 10,
		apps.EventDeletedStreams: 1}
	maps.Copy(required, beforeStreamRestore)
	return Options{
		Entries: []string{apps.Streams, "split", "move", "restore-table", "kill"},
		Time:    faults,
		preset: preset{accountCount: 2, shardCount: 8, steadyLiar: true, movesBank: true, dynamoCaller: caller, required: required,
			pacing: map[string]pacing{apps.Streams: {apps.StreamsCallers, 200 * time.Millisecond}, "restore-table": {period: 5 * time.Second},
				"split": {period: 5 * time.Second}, "move": {period: 3 * time.Second}, "kill": {period: 8 * time.Second}}},
	}
}

// restoreStream restores the table of apps.Streams from a new backup. That application's preset does so once.
func (t *turn) restoreStream(ctx context.Context) error {
	if t.dynamoCaller != nil {
		counts := t.counted()
		for name, want := range beforeStreamRestore {
			if counts[name] < want || counts[apps.EventStreamEnded] > 0 {
				return nil
			}
		}
	}
	var b backup
	return t.apps.RestoreStream(ctx, func() (err error) {
		b, err = t.takeBackup(ctx, t.unique("backup"))
		return err
	}, func(table string) model.Outcome {
		args := []string{"restore", b.path, "--keyspace", dynamo.DefaultKeyspace, "--table", table}
		r := t.operate(ctx, append(args, "--yes")...)
		t.backups.noteRestore(begunRestore{args, &apps.Dataset{Name: table}, b.taken}, r.outcome)
		return r.outcome
	})
}

// servesDynamoDB reports whether a binary has the API.
func servesDynamoDB(ctx context.Context, binary string) bool {
	help, _ := exec.CommandContext(ctx, binary, "gateway", "--help").Output() // a machine's program may have no gateway
	return bytes.Contains(help, []byte("--dynamodb-listen"))
}

// orDynamoTable sometimes chooses a DynamoDB table in place of a dataset, and always in the presets DynamoDB and Streams.
func (t *turn) orDynamoTable(d *apps.Dataset) *apps.Dataset {
	if table := t.apps.DynamoTable(); table != nil && (t.dynamoCaller != nil || t.random.IntN(3) == 0) {
		return table
	}
	return d
}
