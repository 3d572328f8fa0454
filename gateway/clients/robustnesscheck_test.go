package clients

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
)

// robustnessRecord is what the clients of a run have asked and received.
type robustnessRecord struct {
	reports      []report.ClientReport
	lastRevision int64
}

// judgeRobustness returns nil only if each of the suite's checkers has run and accepted the record.
func judgeRobustness(t *testing.T, kind traffic.Traffic, record robustnessRecord) error {
	for i := range record.reports {
		record.reports[i].KeyValue = slices.DeleteFunc(record.reports[i].KeyValue, isRefusedCompaction)
	}
	log, err := record.writeLog()
	if err != nil {
		return err
	}
	record.narrowCalls()
	began := time.Now()
	result := validate.ValidateAndReturnVisualize(zaptest.NewLogger(t, zaptest.Level(zap.ErrorLevel)),
		validate.Config{ExpectRevisionUnique: kind.ExpectUniqueRevision()}, record.reports, log, 5*time.Minute)
	calls, watches := traffic.CalculateStats(record.reports, 0, time.Hour), traffic.CalculateWatchStats(record.reports, 0, time.Hour)
	t.Logf("checked %d revisions, %d answers, %d errors, %d watches, %d events and %d progress notifications in %v", record.lastRevision,
		calls.Successes, calls.Failures, watches.Requests, watches.Events, watches.ProgressNotifies, time.Since(began).Round(time.Millisecond))
	if err := result.Error(); err != nil {
		return err
	}
	// The suite does not count a checker that it has left out as an error.
	if result.Linearization.Status != validate.Success || result.Watch.Status != validate.Success || result.Serializable.Status != validate.Success {
		return errors.New("the suite has left out a checker")
	}
	return nil
}

// isRefusedCompaction recognises the compaction of a future revision. It has no effect, but the
// suite would take its outcome for unknown, and search twice as many states from then on.
func isRefusedCompaction(call porcupine.Operation) bool {
	return call.Input.(model.EtcdRequest).Type == model.Compact &&
		strings.Contains(call.Output.(model.MaybeEtcdResponse).Error, rpctypes.ErrFutureRev.Error())
}

// narrowCalls moves the start of each call past the starts of all calls that were answered with a lower
// revision. A shorter call has fewer places in a linearization, so this cannot hide a violation. It removes
// no valid place either, because revisions never decrease.
//
// Without it, the search tries a write before the slow reads that must precede it, and then all subsets
// of the other concurrent calls. On a busy machine that takes minutes.
func (r robustnessRecord) narrowCalls() {
	byRevision := map[int64][]*porcupine.Operation{}
	for _, client := range r.reports {
		for i := range client.KeyValue {
			call := &client.KeyValue[i]
			revision := call.Output.(model.MaybeEtcdResponse).Revision // not positive for errors and compactions
			byRevision[revision] = append(byRevision[revision], call)
		}
	}
	var latestStart int64
	for revision := int64(1); revision <= r.lastRevision; revision++ {
		earliest := latestStart + 1
		for _, call := range byRevision[revision] {
			if earliest < call.Return { // otherwise the checker has a violation to find
				call.Call = max(call.Call, earliest)
			}
			latestStart = max(latestStart, call.Call)
		}
	}
}

// writeLog returns the writes in the order of their revisions. The checkers of watches and of past
// reads replay it, and would read it from etcd's WAL.
//
// It comes from the answers to the writes, which the check of linearizability covers, so a watch is
// not compared with itself. Only if a write has no answer do events explain the remaining revisions.
// For example, if a put was answered with revision 7 and two revocations with revision 8, the log has
// the put and then both revocations. Replaying them shows which one has deleted keys.
func (r robustnessRecord) writeLog() (log []model.EtcdRequest, err error) {
	txns, revocations := map[int64][]model.EtcdRequest{}, map[int64][]model.EtcdRequest{}
	var unanswered []model.EtcdRequest
	for _, client := range r.reports {
		for _, call := range client.KeyValue {
			request, response := call.Input.(model.EtcdRequest), call.Output.(model.MaybeEtcdResponse)
			switch {
			case request.IsRead() || request.Type == model.Compact:
			case response.Error != "":
				unanswered = append(unanswered, request)
			case request.Type == model.LeaseGrant:
				log = append(log, request) // it makes no revision, and no lease expires during a run
			case request.Type == model.LeaseRevoke:
				revocations[response.Revision] = append(revocations[response.Revision], request)
			case changedKeys(request.Txn, response.Txn):
				txns[response.Revision] = append(txns[response.Revision], request)
			}
		}
	}
	for revision := int64(2); revision <= r.lastRevision; revision++ {
		writes := txns[revision]
		if writes == nil && unanswered != nil {
			writes = r.writeFromEvents(revision, unanswered)
		}
		if writes = append(writes, revocations[revision]...); writes == nil {
			return nil, fmt.Errorf("no write explains revision %d; %d writes have no answer", revision, len(unanswered))
		}
		log = append(log, writes...)
	}
	_, err = model.NewReplay(log).StateForRevision(r.lastRevision) // the checkers would panic
	return log, err
}

func changedKeys(request *model.TxnRequest, response *model.TxnResponse) bool {
	branch := request.OperationsOnSuccess
	if response.Failure {
		branch = request.OperationsOnFailure
	}
	for i, op := range branch {
		if op.Type == model.PutOperation || response.Results[i].Deleted > 0 {
			return true
		}
	}
	return false
}

// writeFromEvents returns the write that the events of a revision show, or nil if no watcher has
// received them. Each put has a unique value, which identifies its request.
func (r robustnessRecord) writeFromEvents(revision int64, unanswered []model.EtcdRequest) []model.EtcdRequest {
	var deletes []model.EtcdOperation
	for _, event := range r.eventsAt(revision) {
		if event.Type == model.DeleteOperation {
			deletes = append(deletes, model.EtcdOperation{Type: event.Type, Delete: model.DeleteOptions{Key: event.Key}})
			continue
		}
		putsIt := func(op model.EtcdOperation) bool { return op.Put.Key == event.Key && op.Put.Value == event.Value }
		for _, request := range unanswered {
			if request.Type == model.Txn && slices.ContainsFunc(request.Txn.AllOperations(), putsIt) {
				return []model.EtcdRequest{request}
			}
		}
	}
	if deletes == nil {
		return nil
	}
	return []model.EtcdRequest{{Type: model.Txn, Txn: &model.TxnRequest{OperationsOnSuccess: deletes}}}
}

// eventsAt returns the events of a revision, as the first watcher that has received any has them.
func (r robustnessRecord) eventsAt(revision int64) []model.WatchEvent {
	for _, client := range r.reports {
		for _, watch := range client.Watch {
			for _, response := range watch.Responses {
				events := slices.DeleteFunc(slices.Clone(response.Events), func(e model.WatchEvent) bool { return e.Revision != revision })
				if len(events) > 0 {
					return events
				}
			}
		}
	}
	return nil
}
