package compat

import (
	"path/filepath"
	"strings"

	"github.com/tagma-db/tagma/kv"
)

// checkOrderedTable requires that v0.7 refuses a table that this build creates under protocol version 8, leaves its rows alone,
// and still lists the other tables. The table replaces one that the old gateway has created and cached.
func (c *operated) checkOrderedTable(old, present dynamoGateway) {
	const items itemTable = "ordered"
	old.expect("CreateTable", items.definition(), "")
	old.expect("PutItem", items.put("gone"), "")
	present.expect("DeleteTable", items.request(""), "")
	present.expect("CreateTable", items.definition(), "")
	present.expect("UpdateTable", items.addGlobalIndex(), "")
	items.awaitGlobalIndex(present)
	present.expect("PutItem", items.put("one"), "")

	fresh := c.dynamoGateway(old.tagma, "client-1")
	for _, gateway := range []dynamoGateway{old, fresh} {
		gateway.refusesAll(items)
	}
	c.listsOnlyHashedTables(fresh, items)
	fresh.Process.Stderr.Find("table=ordered/ task=visit") // its maintenance has come to the table, and skipped it

	backup := filepath.Join(c.t.TempDir(), "backup")
	c.run("backup", backup)
	c.run("restore", backup, "--keyspace", "dynamodb", "--table", "ordered", "--as", "ordered-copy")
	c.listsOnlyHashedTables(fresh, items)

	// That is what an old gateway leaves when it loses a race for the table's creation.
	_, _, err := connect(c.t, c.Dir, "dynamodb/tables").Put(c.t.Context(), kv.Put{Key: []byte(items)})
	check(c.t, err)
	present.expect("ListTables", "{}", `["ordered","ordered-copy","released0",`)
	c.listsOnlyHashedTables(fresh, items)
	for _, name := range []string{"ordered", "ordered-copy"} {
		present.requireItems(c.Dir, name, []string{"id=one shop=one stage=new"})
	}
}

func (g dynamoGateway) refusesAll(items itemTable) {
	for operation, body := range map[string]string{
		"CreateTable":        items.definition(),
		"DescribeTable":      items.request(""),
		"UpdateTable":        items.addGlobalIndex(),
		"DeleteTable":        items.request(""),
		"GetItem":            items.request(`,"Key":{` + itemKey("one") + `}`),
		"Scan":               items.request(""),
		"PutItem":            items.put("two"),
		"UpdateItem":         items.ship("one"),
		"TransactWriteItems": items.pay("token", "one", "two"),
	} {
		g.expect(operation, body, "Exception")
	}
}

// listsOnlyHashedTables asks an old gateway, and the commands of its release, which use its Go client.
func (c *operated) listsOnlyHashedTables(old dynamoGateway, ordered itemTable) {
	c.t.Helper()
	old.expect("ListTables", "{}", `["released0","released1","upgraded0","upgraded1"]`)
	flags := []string{"--keyspace", "dynamodb", "--dir", c.Dir, "--timeout", "1m"}
	listed := output(c.t, "", old.tagma, append([]string{"table", "ls"}, flags...)...)
	if !strings.Contains(listed, "upgraded1") || strings.Contains(listed, string(ordered)) {
		c.t.Errorf("the release lists the tables as\n%s", listed)
	}
	commandFails(c.t, "use a newer release", old.tagma, append([]string{"table", "delete", string(ordered), "--yes"}, flags...)...)
}
