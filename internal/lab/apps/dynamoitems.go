package apps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// The size of the history of one item.
const (
	itemCallers = 3 * dynamoGateways // so that requests wait in a gateway's queue, and commit together
	itemCalls   = 6                  // of one caller
	itemTime    = 3 * time.Second    // in which calls begin
)

// contend checks the history of a new item, which all gateways read and write at once. Its value is the key of a global index.
func (t *dynamoTable) contend(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, itemTime+attemptTimeout)
	defer cancel()
	key, end := item{"p": t.Unique("register"), "s": "0"}, time.Now().Add(itemTime)
	var history model.ItemHistory
	var callers sync.WaitGroup
	var succeeded atomic.Bool
	refusals := make([]error, itemCallers)
	for caller := range itemCallers {
		callers.Go(func() {
			known := ""
			for n := 0; n < itemCalls && time.Now().Before(end) && async.Sleep(ctx, rand.N(20*time.Millisecond)); n++ {
				ops := []model.ItemOp{model.ItemGet, model.ItemGet, model.ItemPut, model.ItemSwap, model.ItemSwap, model.ItemAdd, model.ItemAdd, model.ItemAdd, model.ItemDelete}
				a := model.ItemAttempt{Op: ops[rand.IntN(len(ops))], Expect: known, Value: fmt.Sprint(caller, ".", n)}
				operation, input := t.itemRequest(key, a)
				_, err := t.call(ctx, caller, operation, input, func() func(model.Outcome, *dynamoAnswer) {
					called := model.Now()
					return func(o model.Outcome, answer *dynamoAnswer) {
						a.Outcome, a.Old, a.Refused = o, oldItem(answer), answer.code() == apierr.ConditionFailed
						history.Record(a, model.Since(called))
					}
				})
				known = a.Old.Value
				if err == nil {
					succeeded.Store(true)
				} else if isViolation(err) {
					refusals[caller] = err
				}
			}
		})
	}
	callers.Wait()
	if !succeeded.Load() {
		refusals = append(refusals, errors.New("no call on the item has succeeded"))
	}
	return t.countSuccess(EventItemHistories, errors.Join(history.Check(), cmp.Or(refusals...)))
}

// itemRequest returns a request whose answer has the item as it was before.
func (t *dynamoTable) itemRequest(key item, a model.ItemAttempt) (operation string, _ fields) {
	input := fields{"TableName": t.rows.Name, "Key": key, "ReturnValues": "ALL_OLD"}
	switch a.Op {
	case model.ItemGet:
		return "GetItem", fields{"TableName": t.rows.Name, "Key": key, "ConsistentRead": true}
	case model.ItemPut:
		delete(input, "Key")
		input["Item"] = item{"p": key["p"], "s": key["s"], globalKey: a.Value}
		return "PutItem", input
	case model.ItemDelete:
		return "DeleteItem", input
	case model.ItemAdd:
		input["UpdateExpression"], input["ExpressionAttributeValues"] = "ADD n :n", item{":n": "1"}
	case model.ItemSwap:
		values, condition := item{":value": a.Value}, "attribute_not_exists("+globalKey+")"
		if a.Expect != "" {
			values[":expect"], condition = a.Expect, globalKey+" = :expect"
		}
		input["UpdateExpression"], input["ExpressionAttributeValues"] = "SET "+globalKey+" = :value", values
		input["ConditionExpression"], input["ReturnValuesOnConditionCheckFailure"] = condition, "ALL_OLD"
	}
	return "UpdateItem", input
}

func oldItem(answer *dynamoAnswer) model.Item {
	old := answer.Item
	if old == nil {
		old = answer.Attributes
	}
	return model.Item{Value: old[globalKey], Count: number(old["n"])}
}

// number returns 0 for a missing attribute. A corrupt one then fails the checker too.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

const (
	dynamoAccounts = 6
	// postingPrefix begins each token, which also names the attribute in which both accounts add up that transfer.
	postingPrefix = "nt"
)

func accountKey(n int) item { return item{"p": fmt.Sprint("account", n), "s": "0"} }

// pay transfers money. It repeats the request with its token at the next gateway after a failure, and sometimes after a success.
func (t *dynamoTable) pay(ctx context.Context) error {
	token, accounts, amount := t.Unique(postingPrefix), rand.Perm(dynamoAccounts), 1+rand.Int64N(100)
	var updates []fields
	for i, change := range []int64{-amount, amount} {
		update := fields{"TableName": t.rows.Name, "Key": accountKey(accounts[i]),
			"UpdateExpression": "ADD n :n, " + token + " :n", "ExpressionAttributeValues": item{":n": fmt.Sprint(change)}}
		if t.Excuses(WrongClocks, t.created) { // which can make a token expire at once
			update["ConditionExpression"] = "attribute_not_exists(" + token + ")"
		}
		updates = append(updates, fields{"Update": update})
	}
	input, unknown := fields{"TransactItems": updates, "ClientRequestToken": token}, false
	observe := func() func(model.Outcome, *dynamoAnswer) {
		end := t.payments.Attempt(token, accounts[0], accounts[1], amount)
		return func(o model.Outcome, _ *dynamoAnswer) {
			end(o)
			unknown = unknown || o == model.Unknown
		}
	}
	_, err := t.failOver(ctx, "TransactWriteItems", input, observe)
	if err == nil && unknown {
		t.Count(EventTokenRepeats)
	}
	if err == nil && (unknown || rand.IntN(4) == 0) { // also where an SDK has repeated it at the same gateway
		_, err = t.failOver(ctx, "TransactWriteItems", input, observe)
	}
	return t.countSuccess(EventPayments, err)
}

func (t *dynamoTable) auditAccounts(ctx context.Context) error {
	var gets []fields
	for n := range dynamoAccounts {
		gets = append(gets, fields{"Get": fields{"TableName": t.rows.Name, "Key": accountKey(n)}})
	}
	called := model.Now()
	answer, err := t.failOver(ctx, "TransactGetItems", fields{"TransactItems": gets}, nil)
	if err != nil {
		return err
	}
	var accounts []model.Account
	for _, found := range answer.Responses {
		a := model.Account{Balance: number(found.Item["n"]), Postings: map[string]int64{}}
		for name, value := range found.Item {
			if strings.HasPrefix(name, postingPrefix) {
				a.Postings[name] = number(value)
			}
		}
		accounts = append(accounts, a)
	}
	return t.countSuccess(EventAudits, t.payments.Check(accounts, model.Since(called)))
}
