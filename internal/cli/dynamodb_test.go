//go:build unix

package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

func expectDynamoDB(t *testing.T, key testcluster.AccessKey, url, operation, body, want string) {
	t.Helper()
	response, err := http.DefaultClient.Do(key.Request(t, url, operation, body))
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(response.Body)
	if err := cmp.Or(err, response.Body.Close()); err != nil || !strings.Contains(string(text), want) {
		t.Errorf("%s %s: %s, %v; want %s", operation, body, text, err, want)
	}
}

func accessKeyOf(t *testing.T, cli testcluster.CLI, dir string) (key testcluster.AccessKey) {
	t.Helper()
	if err := json.Unmarshal([]byte(cli.Output("client", "credentials", "--dir", dir, "-w", "json")), &key); err != nil {
		t.Fatal(err)
	}
	return key
}

func TestDynamoDB(t *testing.T) {
	t.Parallel()
	work := t.TempDir()
	cli := testcluster.NewCLI(t, testcluster.Tagma(t), longTimeout...).In(work)
	demo := cli.Demo(filepath.Join(work, defaultDir), "--dynamodb-listen", "127.0.0.1:0")
	printed := regexp.MustCompile(`  (export AWS_ACCESS_KEY_ID=(\w+)\n)  (export AWS_SECRET_ACCESS_KEY=(\w+)\n)  aws dynamodb list-tables --region us-east-1 --endpoint-url (http://\S+)\n`).
		FindStringSubmatch(demo.Stdout.String())
	if printed == nil {
		t.Fatalf("the demo printed %s", demo.Stdout)
	}
	founder := testcluster.AccessKey{ID: printed[2], Secret: printed[4]}
	for _, table := range []string{"orders", "stock"} {
		expectDynamoDB(t, founder, printed[5], "CreateTable", `{"TableName":"`+table+`","BillingMode":"PAY_PER_REQUEST",
			"KeySchema":[{"AttributeName":"id","KeyType":"HASH"}],"AttributeDefinitions":[{"AttributeName":"id","AttributeType":"S"}]}`, "ACTIVE")
	}
	checkDynamoDBKeys(t, cli, work, founder)

	if err := demo.Stop(syscall.SIGTERM); err != nil {
		t.Errorf("the demo ended with %v", err)
	}
	record, err := os.ReadFile(filepath.Join(demo.Dir, "demo.json"))
	if text := string(record) + demo.Stderr.String(); err != nil || strings.Contains(text, founder.Secret) {
		t.Errorf("the demo has recorded the secret: %s, %v", text, err)
	}
	if got := cli.Output("client", "credentials"); got != printed[1]+printed[3] {
		t.Errorf("without the cluster, the credentials are %q", got)
	}
	cli.Expect(exitUsage, "only on loopback", "demo", "--dynamodb-listen", "LOCALHOST:0")
	cli.Expect(exitUsage, "always serves etcd's API", "demo", "--listen", "none")
	cli.Expect(exitUsage, "not a client directory", "gateway", "--dynamodb-listen", "127.0.0.1:0", "--dynamodb-key", "absent")
	cli.Output(append([]string{"init", "--dir", "other"}, testcluster.AddressFlags(t, "--node", 4)...)...)
	cli.Expect(exitUsage, "another cluster", "gateway", "--dynamodb-listen", "127.0.0.1:0", "--dynamodb-key", "other")
}

// checkDynamoDBKeys runs a gateway as the package does, from a file. Its own key is confined to one table.
func checkDynamoDBKeys(t *testing.T, cli testcluster.CLI, work string, founder testcluster.AccessKey) {
	cli.Output("client", "add", "--out", "own", "--keyspaces", "dynamodb/tables/stock/*")
	cli.Output("client", "add", "--out", "billing", "--keyspaces", "dynamodb/tables/orders/*")
	cli.Output("client", "add", "--out", "reports", "--keyspaces", "dynamodb/tables*", "--read-only")
	metrics := testport.Address(t)
	config := fmt.Sprintf("dir: own\nlisten: none\nmetrics: %s\ndynamodb-listen: 127.0.0.1:0\ndynamodb-key: [billing, reports]\n", metrics)
	if err := os.WriteFile(filepath.Join(work, "gateway.yaml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	p := cli.Start("gateway", "--config", "gateway.yaml")
	line := p.Stderr.Next()
	address, found := strings.CutPrefix(strings.TrimSuffix(line, "; Ctrl-C stops"), `serving DynamoDB's API for keyspace "dynamodb" at `)
	if !found {
		t.Fatalf("the gateway said %q", line)
	}
	url, billing, reports := "http://"+address, accessKeyOf(t, cli, "billing"), accessKeyOf(t, cli, "reports")
	const order, stock = `{"TableName":"orders","Item":{"id":{"S":"1"}}}`, `{"TableName":"stock","Item":{"id":{"S":"1"}}}`
	expectDynamoDB(t, billing, url, "PutItem", order, "{}")
	expectDynamoDB(t, billing, url, "PutItem", stock, "AccessDenied")
	expectDynamoDB(t, billing, url, "ListTables", "{}", "AccessDenied")
	expectDynamoDB(t, reports, url, "PutItem", order, "AccessDenied")
	expectDynamoDB(t, reports, url, "ListTables", "{}", `["orders","stock"]`)
	expectDynamoDB(t, founder, url, "ListTables", "{}", "UnrecognizedClient")
	expectDynamoDB(t, accessKeyOf(t, cli, "own"), url, "PutItem", stock, "UnrecognizedClient")

	cli.Output("client", "revoke", "billing")
	expectDynamoDB(t, reports, url, "Scan", `{"TableName":"orders"}`, `"Count":1`)
	testcluster.Until(t, "the gateway is ready", func() bool {
		response, err := http.Get("http://" + metrics + "/readyz")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
	if err := p.Stop(syscall.SIGTERM); err != nil {
		t.Errorf("the gateway ended with %v", err)
	}
}
