package kv

import (
	"bytes"
	"strings"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// Ordinary keys define a table (package catalog), so whoever may put them could replace or hide the whole table, and no
// revert of its keys would bring it back. From protocol version 9 on, write suffices only to create one:
//
//	Keys                        Write without a prefix may             A permanent keyspace refuses to
//	the index, K/tables         put an entry                           delete an entry
//	the home, K/tables/T/       write them while it has no descriptor  change or delete the descriptor
//	DynamoDB's rows under "m/"  put a missing one
//
// All else needs admin, as does a lease. Only the branch that runs counts, so a creator that loses a race learns that the table exists.
//
// No stored mark says that a shard is DynamoDB's, because a table from an earlier release or its backup would lack
// that. All rows under "m/" have one route, and so the shard that holds them also holds the schema, or is ordered.

var (
	descriptorKey = []byte("descriptor")
	schemaKey     = []byte("m/")
	schemaRows    = Prefix(schemaKey)
)

// tablePart is what a keyspace is to a table, by its name.
type tablePart uint8

const (
	noTablePart tablePart = iota
	tableIndex
	tableHome
	tableShard
)

func tablePartOf(keyspace []byte) tablePart {
	if !bytes.Contains(keyspace, []byte("/tables")) {
		return noTablePart
	}
	name := string(keyspace)
	switch _, inTable := shard.HomeOf(name); {
	case inTable && strings.HasSuffix(name, "/"):
		return tableHome
	case inTable:
		return tableShard
	case shard.IsIndex(name):
		return tableIndex
	}
	return noTablePart
}

// definition decides who may use the keys that define a table.
type definition struct{ *store }

func (s *store) definition() definition { return definition{s} }

func (d definition) part() tablePart {
	if !protocol.Has(d.protocol, protocol.TableRights) {
		return noTablePart
	}
	return tablePartOf(d.keyspace)
}

// adjustGrants precedes the check of grants. Any grant on a table reads its definition, and a prefix or create writes none of it.
func (d definition) adjustGrants() {
	if d.grants.Whole() >= machine.RightWrite || d.grants.Highest() == machine.NoRight {
		return
	}
	switch part := d.part(); {
	case part == tableIndex, part == tableHome:
		d.grants.All, d.grants.Prefixes = machine.RightRead, nil
	case part == tableShard && d.grants.All == machine.NoRight && d.isDynamoDB():
		schema := machine.PrefixGrant{Prefix: string(schemaKey), Right: machine.RightRead}
		d.grants.Prefixes = append([]machine.PrefixGrant{schema}, d.grants.Prefixes...)
	}
}

// adjustMissing follows a refusal by the grants, so that it names no right which adjustGrants would ignore.
func (d definition) adjustMissing() {
	part := d.part()
	if defines := part == tableIndex || part == tableHome; defines && d.missing.Right < machine.RightAdmin {
		_ = d.lack(machine.RightWrite, Interval{}) // the caller has the code
	}
}

// check refuses a branch that would change a table's definition without the right to.
func (d definition) check(branch []Op) Code {
	part := d.part()
	if part == noTablePart {
		return CodeOK
	}
	for _, op := range branch {
		var code Code
		switch op := op.(type) {
		case Put:
			code = d.checkPut(part, op)
		case DeleteRange:
			code = d.checkDelete(part, op.Interval)
		}
		if code != CodeOK {
			return code
		}
	}
	return CodeOK
}

func (d definition) checkPut(part tablePart, op Put) Code {
	leased := op.Lease != 0
	switch part {
	case tableIndex:
		return d.require(leased, leased)
	case tableHome:
		changes := leased || d.exists(descriptorKey)
		return d.require(changes, changes && bytes.Equal(op.Key, descriptorKey))
	}
	if !schemaRows.Contains(op.Key) || d.grants.Whole() == machine.RightAdmin {
		return CodeOK
	}
	becomesSchema := bytes.Equal(op.Key, schemaKey) && isSchema(op.Value)
	if !becomesSchema && !d.isDynamoDB() {
		return CodeOK
	}
	if leased || d.exists(op.Key) {
		return d.require(true, false)
	}
	if d.grants.Whole() < machine.RightWrite {
		return d.lack(machine.RightWrite, Interval{})
	}
	return CodeOK
}

func (d definition) checkDelete(part tablePart, keys Interval) Code {
	switch part {
	case tableIndex:
		return d.require(true, true)
	case tableHome:
		published := d.exists(descriptorKey)
		return d.require(published, published && keys.Contains(descriptorKey))
	}
	return d.require(hasSchemaRows(keys) && d.grants.Whole() < machine.RightAdmin && d.isDynamoDB(), false)
}

func hasSchemaRows(keys Interval) bool {
	beginsWithin := !keys.Empty() && schemaRows.Contains(keys.Key)
	return beginsWithin || keys.Contains(schemaKey)
}

// dependsOn reports whether a lost key may have made check, or a rule of permanent.go, refuse an operation (mended.go).
func (d definition) dependsOn(op Op, lost func(Interval) bool) bool {
	if d.grants.Whole() == machine.RightAdmin && !d.permanent {
		return false
	}
	if prepare, ok := op.(Prepare); ok {
		op = prepare.Part
	}
	part := d.part()
	guarded := func(keys Interval) bool {
		if d.permanent && lost(keys) {
			return true
		}
		if part == tableHome {
			return lost(Key(descriptorKey))
		}
		return part == tableShard && hasSchemaRows(keys) && lost(schemaRows)
	}
	return contains(op, func(o Op) bool {
		switch o := o.(type) {
		case Put:
			return guarded(Key(o.Key))
		case DeleteRange:
			return guarded(o.Interval)
		}
		return false
	})
}

// checkHeader precedes a new header. In a keyspace with keys, that decides which of them can be found.
func (d definition) checkHeader() Code {
	if !protocol.Has(d.protocol, protocol.TableRights) {
		return CodeOK
	}
	written := d.revision > 1
	return d.require(written, written)
}

// require returns the refusal of a change that may need admin, and that may hide keys.
func (d definition) require(admin, hides bool) Code {
	switch {
	case hides && d.permanent:
		return CodePermanent
	case admin && d.grants.Whole() < machine.RightAdmin:
		return d.lack(machine.RightAdmin, Interval{})
	}
	return CodeOK
}

// stored returns the present version of a key. It does not count against the rows that the operation may pass.
func (d definition) stored(key []byte) (row, bool) {
	r, ok := d.newestStored(key)
	return r, ok && d.pending().covering(r) == nil
}

func (d definition) exists(key []byte) bool {
	_, ok := d.stored(key)
	return ok
}

// isDynamoDB reports whether a shard's rows under "m/" define a DynamoDB table.
func (d definition) isDynamoDB() bool {
	if h, ok := d.header(); ok {
		if suits := h.Separator == "/" && h.RouteDepth == 1; h.Ordered || !suits {
			return h.Ordered
		}
	}
	r, ok := d.stored(schemaKey)
	return ok && isSchema(d.value(r))
}

// isSchema reports whether a value begins as every schema of package dynamo/schema does.
func isSchema(value []byte) bool {
	rest, ok := bytes.CutPrefix(value, []byte(`{"format":`))
	return ok && len(rest) > 0 && bytes.HasPrefix(rest[1:], []byte(`,"version":"`))
}
