package compat

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// checkDynamoDBBackup is for a series whose first backup has only the table "orders".
func checkDynamoDBBackup(c restoredBackup) {
	if c.number == 1 {
		checkRestoredOrdersTable(c)
	} else {
		checkTables(c.operated, c.fixtureDir, "orders", "sessions")
	}
}

// checkTables requires that a gateway of this build serves the tables of the fixture that is unpacked in fixture.
// A restore has turned off the TTL of the tables in withoutTTL.
func checkTables(c *operated, fixture string, withoutTTL ...string) {
	t := c.t
	c.run("status", "--wait")
	now, err := connect(t, c.Dir, "default").Now(t.Context())
	check(t, err)
	renewToken(t, c.Dir, now)
	if stored := len(storedRows(t, openStored(t, c.Dir, "sessions"), itemRows)); stored != sessions {
		t.Fatalf("before any gateway has run, %d of %d sessions are stored", stored, sessions)
	}

	gateway := c.dynamoGateway(c.tagma, "client")
	gateway.enableTTL(withoutTTL...)
	gateway.expect("ListTables", "{}", `["accounts","orders","sessions"]`)
	gateway.expect("ListTagsOfResource", `{"ResourceArn":"arn:aws:dynamodb:us-east-1:111122223333:table/orders"}`, `[{"Key":"team","Value":"shop"}]`)
	gateway.expect("DeleteTable", `{"TableName":"sessions"}`, "ValidationException") // it is protected
	checkOrders(gateway)
	checkPayment(gateway, string(must(os.ReadFile(filepath.Join(fixture, "payment.json")))))
	checkSessions(t, gateway, c.Dir, now)
	c.requireNoEvidence()
}

// renewToken makes the stored token as young as it was when the fixture was written, because a token lasts only ten minutes.
// The row keeps the key and the digest that the release has computed, and the release's encoding of the time.
func renewToken(t *testing.T, dir string, now time.Time) {
	accounts := openStored(t, dir, "accounts")
	rows := storedRows(t, accounts, tokenRows)
	if len(rows) != 1 || len(rows[0].Value) != sha256.Size+8 {
		t.Fatalf("want one token with a digest and a time, got %+v", rows)
	}
	renewed := binary.BigEndian.AppendUint64(slices.Clone(rows[0].Value[:sha256.Size]), uint64(now.Unix()))
	_, _, err := accounts.Put(t.Context(), kv.Put{Key: rows[0].Key, Value: renewed})
	check(t, err)
}

// checkPayment requires that the stored token keeps its transaction from running twice, and refuses another.
func checkPayment(gateway dynamoGateway, payment string) {
	const ann = `{"TableName":"accounts","Key":{"id":{"S":"ann"}}}`
	gateway.expect("TransactWriteItems", payment, "")
	gateway.expect("TransactWriteItems", strings.Replace(payment, `"30"`, `"31"`, 1), "IdempotentParameterMismatchException")
	gateway.expect("GetItem", ann, `"paid":{"N":"30"}`)
	gateway.expect("TransactWriteItems", strings.Replace(payment, `"payment"`, `"second"`, 1), "")
	gateway.expect("GetItem", ann, `"paid":{"N":"60"}`)
}

// sessions is the number of items in the fixture's table of that name.
const sessions = 25

// checkSessions requires that the stored TTL deletes exactly the items that are due, with their index entries.
// As on DynamoDB, an item stays if its time is more than five years ago.
func checkSessions(t *testing.T, gateway dynamoGateway, dir string, now time.Time) {
	const year = 365 * 24 * 60 * 60
	var want []string
	for i := range int64(sessions) {
		expires := 1_700_000_000 + i*4*year
		if age := now.Unix() - expires; age < 0 || age > 5*year {
			want = append(want, fmt.Sprintf("device=device%d expires=%d id=%d owner=user%d", i%3, expires, i, i%5))
		}
	}
	if len(want) == sessions {
		t.Fatalf("no session is due at %v; set the clock", now)
	}
	testcluster.Until(t, "the deletion of the sessions that are due", func() bool { return len(gateway.scan("sessions", "")) <= len(want) })
	gateway.requireItems(dir, "sessions", want)
}
