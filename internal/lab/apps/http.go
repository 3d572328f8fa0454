package apps

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
)

const (
	batchKeys      = 6
	maxBatchAnswer = 1 << 20
)

// batchOp is an operation of the gateway's /v1/batch.
type batchOp struct {
	Key    string `json:"key"`
	Value  string `json:"value,omitempty"`
	Delete bool   `json:"delete,omitempty"`
}

// batchResult is the result of one, or the error of a whole batch.
type batchResult struct{ Value, Error, Outcome string }

func (b batchResult) err() error {
	if b.Error == "" {
		return nil
	}
	return errors.New(b.Error)
}

func (b batchResult) outcome() model.Outcome {
	switch {
	case b.Error == "":
		return model.Done
	case b.Outcome == "not done":
		return model.NotDone
	}
	return model.Unknown
}

func (r *Run) serveTables(context.Context) (err error) {
	r.tableGateway, err = r.serve(GatewayOptions{Name: "table-gateway", Keyspace: client.DefaultKeyspace})
	return err
}

// httpBatches reads and writes the bank's ledger keys in batches, and adds keys that findLeasedKeys expects to expire.
func (r *Run) httpBatches() Step {
	return func(ctx context.Context) (failures error) {
		var ops, expiring []batchOp
		ends, called := map[string]func(model.Outcome){}, model.Now()
		for len(ops) < batchKeys {
			op := batchOp{Key: r.Bank.RandomKey()}
			if _, named := ends[op.Key]; named {
				continue
			}
			switch ends[op.Key] = nil; rand.IntN(6) {
			case 0:
				op.Delete, ends[op.Key] = true, r.Bank.Ledger.Write(op.Key, "")
			case 1, 2:
				op.Value = r.Unique("v")
				ends[op.Key] = r.Bank.Ledger.Write(op.Key, op.Value)
			}
			ops, expiring = append(ops, op), append(expiring, batchOp{Key: r.Unique(leasedPrefix + "http"), Value: "v"})
		}
		for i, result := range r.postBatch(ctx, "", ops) {
			if end := ends[ops[i].Key]; end != nil {
				end(result.outcome())
			} else if result.Error == "" {
				failures = cmp.Or(r.Bank.Ledger.Check(ops[i].Key, result.Value, model.Since(called)), failures)
			}
			failures = cmp.Or(failures, result.err())
		}
		for _, result := range r.postBatch(ctx, fmt.Sprint("&ttl=", leaseSeconds), expiring) {
			failures = cmp.Or(failures, result.err())
		}
		return failures
	}
}

// postBatch returns a result for each operation, which is the batch's error if that has failed as a whole.
func (r *Run) postBatch(ctx context.Context, query string, ops []batchOp) []batchResult {
	var answer struct {
		batchResult
		Results []batchResult
	}
	text, err := r.post(ctx, "http://"+r.tableGateway.Address()+"/v1/batch?table="+r.Bank.Name+query, ops)
	if err == nil {
		err = json.Unmarshal(text, &answer)
	}
	if err == nil && len(answer.Results) == len(ops) {
		return answer.Results
	} else if err != nil || answer.Error == "" {
		answer.batchResult = batchResult{Error: fmt.Sprintf("a batch gets %.200q: %v", text, err)}
	}
	return slices.Repeat([]batchResult{answer.batchResult}, len(ops))
}

func (r *Run) post(ctx context.Context, url string, ops []batchOp) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*CallTimeout)
	defer cancel()
	body, _ := json.Marshal(map[string][]batchOp{"ops": ops}) // strings never fail
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Close = true
	response, err := r.transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(response.Body, maxBatchAnswer))
	return text, cmp.Or(err, response.Body.Close())
}
