package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// A table has its own users, so the authentication of its keyspace does not protect it. The replicas cannot
// link the two, because they may be in different groups. The client therefore keeps a keyspace with
// authentication free of open tables, those without it, from both sides:
//
//   - It does not enable authentication while the keyspace has an open table.
//   - It creates no open table while the keyspace has authentication.
//
// For example, `auth enable` fails after `table create t`, and succeeds after `auth enable --table t`.
//
// The checks are not atomic, and a key that is confined to one side cannot read the other. A table's root can
// also disable its authentication. Gateways reserve such a table for root, and doctor lists it.

// ErrOpenTable is within the Error of a call that would leave a table without authentication in a keyspace that has it.
var ErrOpenTable = errors.New("a table would be open in a keyspace with authentication")

// maxNamedTables is how many open tables an error names.
const maxNamedTables = 20

func enablesAuth(op kv.Op) bool {
	if as, ok := op.(kv.As); ok {
		op = as.Op
	}
	access, ok := op.(kv.Access)
	return ok && access.Do == kv.AccessEnable
}

func hasAuth(ctx context.Context, c *Client) (bool, error) {
	status, _, err := execute[kv.AccessReply](c.soon(ctx), c.As(""), kv.Access{Do: kv.AccessStatus})
	return status.Enabled, err
}

// refuseOpenTables precedes the enabling of authentication in c's keyspace.
func refuseOpenTables(ctx context.Context, c *Client) error {
	keyspace := string(c.conn.Name)
	if _, inTable := shard.HomeOf(keyspace); inTable {
		return nil
	}
	if enabled, err := hasAuth(ctx, c); err != nil || enabled { // nothing changes, and the caller may be anyone
		return notEnabled(err)
	}
	open, err := c.ControlPlane().OpenTables(ctx)
	if err != nil || len(open) == 0 {
		return notEnabled(err)
	}
	var names []string
	for _, t := range open[:min(len(open), maxNamedTables)] {
		names = append(names, t.Name)
	}
	list := strings.Join(names, ", ")
	if len(open) > len(names) {
		list += fmt.Sprintf(" and %d more", len(open)-len(names))
	}
	next := "keep the keys that need users in another keyspace, because DynamoDB's API cannot use a table with authentication"
	if !slices.ContainsFunc(open, func(t catalog.OpenTable) bool { return t.DynamoDB }) {
		commands := strings.Join(catalog.ProtectCommands(keyspace, open[0].Name), "`, `")
		next = "first enable it in each table, as with `" + commands + "`" //quoted: by ProtectCommands
	}
	return tableError(ErrOpenTable, next, "authentication of keyspace %q would leave its tables open: %s", keyspace, list)
}

// notEnabled is the error of a check that has failed before anything was changed. err may be nil.
func notEnabled(err error) error {
	if err == nil {
		return nil
	}
	cause, next := advice.Split(err)
	if Unknown(err) { // only a read is in doubt
		next = "try again"
	}
	return tableError(err, next, "authentication was not enabled, because the check for open tables failed: %s", cause)
}

// refuseOpenCreation precedes the creation of a table without authentication in c's keyspace.
func refuseOpenCreation(ctx context.Context, c *Client, name string) error {
	switch enabled, err := hasAuth(ctx, c); {
	case errors.Is(err, ErrDenied):
		return nil
	case err != nil || !enabled:
		return err
	}
	return tableError(ErrOpenTable, "set TableOptions.RootPassword", "keyspace %q has authentication, so table %q needs it too", c.conn.Name, name)
}

// OpenTables lists the tables of the client's keyspace that have no authentication, by name. A key that may not list tables finds none.
func (p ControlPlane) OpenTables(ctx context.Context) (open []catalog.OpenTable, _ error) {
	c := p.Client
	if _, tooLong := catalog.Home(string(c.conn.Name), "t"); tooLong != nil {
		return nil, nil
	}
	listed, err := indexedNames(c.soon(ctx), c)
	if errors.Is(err, ErrDenied) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for some := range slices.Chunk(listed, tablesAtOnce) {
		tables, errs := make([]*catalog.OpenTable, len(some)), make([]error, len(some))
		var asking sync.WaitGroup
		together := c.fanOut(len(some))
		for i, name := range some {
			asking.Go(func() { tables[i], errs[i] = tableIfOpen(ctx, together, name) })
		}
		asking.Wait()
		for i, t := range tables {
			if errs[i] != nil {
				return nil, errs[i]
			} else if t != nil {
				open = append(open, *t)
			}
		}
	}
	return open, nil
}

// tableIfOpen returns nil if a table has authentication, or does not exist. It asks the home, which is protected last.
func tableIfOpen(ctx context.Context, c *Client, name string) (*catalog.OpenTable, error) {
	home, err := c.As("").tableHome(name)
	if errors.Is(err, ErrTableArgument) { // the index has a key that is no table's
		return nil, nil
	}
	if enabled, err := hasAuth(ctx, home); err != nil || enabled {
		return nil, err
	}
	t, err := openTable(ctx, name, home)
	if errors.Is(err, ErrNoTable) || needsUser(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	found := &catalog.OpenTable{Name: name, DynamoDB: t.layout.ordered()}
	if !found.DynamoDB && t.layout.suitsDynamoDB() {
		head, _ := t.readSchema(ctx) // it only selects the advice, and the table is open either way
		found.DynamoDB = head != nil
	}
	return found, nil
}
