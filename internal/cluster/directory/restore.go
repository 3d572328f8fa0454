package directory

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// grantLifetime is how long after its approval a restore may begin, in milliseconds.
const grantLifetime = 3_600_000

// RestoreKeyspaces approves that the rows of a backup replace a keyspace, or those of a table.
// An operator then sends the rows to their groups, which check them against Plan.
type RestoreKeyspaces struct {
	Target []byte      // the keyspace, or the table's home
	Table  bool        // Plan may name any keyspace that begins with Target
	Plan   wire.Digest // the root of a merkle.List of the keyspaces, each with its first page's link

	// These describe the rows to the signers, who can check them by computing Plan again.
	Source  []byte      // Target's name in the backup
	Cluster wire.Digest // of the backup
	Taken   string      // the backup's time
	Bytes   int64
	Spare   codec.Spare
}

// Tag implements Command.
func (*RestoreKeyspaces) Tag() uint8 { return 45 }

// Code implements codec.Value.
func (x *RestoreKeyspaces) Code(c *codec.Coder) {
	codeKeyspace(&x.Target, c)
	c.Bools(&x.Table)
	codec.Hash(&x.Plan, c)
	codeKeyspace(&x.Source, c)
	codec.Hash(&x.Cluster, c)
	c.Text(&x.Taken)
	codec.Numbers(c, &x.Bytes)
	x.Spare.Code(c)
}

func (x *RestoreKeyspaces) String() string {
	return x.describe(x.Plan) + " What it holds is deleted first, even if the restore is cancelled. This cannot be undone."
}

func (x *RestoreKeyspaces) describe(digest wire.Digest) string {
	return fmt.Sprintf("Replace %s, with all its keys, history, leases and users, by %s.", x.describeTarget(), x.describeSource(digest))
}

func (x *RestoreKeyspaces) describeTarget() string {
	if x.Table {
		return fmt.Sprintf("the table in the keyspaces that begin with %q", x.Target)
	}
	return fmt.Sprintf("keyspace %q", x.Target)
}

func (x *RestoreKeyspaces) describeSource(digest wire.Digest) string {
	return fmt.Sprintf("%q from the backup of cluster %s of %s (%d bytes, digest %x)", x.Source, x.Cluster, x.Taken, x.Bytes, digest[:])
}

func (x *RestoreKeyspaces) grant(d *Directory) RestoreGrant {
	return RestoreGrant{ID: d.Head().LastCommand, Plan: x.Plan, Target: string(x.Target), Table: x.Table, Expires: d.now + grantLifetime}
}

// keepPermanent refuses the restore if its target is permanent.
func (x *RestoreKeyspaces) keepPermanent(d *Directory) error {
	return d.keepPermanent(RestoreGrant{Target: string(x.Target), Table: x.Table})
}

func (x *RestoreKeyspaces) run(d *Directory) error {
	if err := x.keepPermanent(d); err != nil {
		return err
	}
	if err := d.supersedeRestore(); err != nil {
		return err
	}
	grant := x.grant(d)
	open := append(d.openRestores(), grant)
	open = open[max(0, len(open)-maxOpenRestores):]
	d.put(openRestoresRow, &open)
	return d.editPolicy(func(p *Policy) error {
		p.Restore = grant
		return nil
	})
}

// RestoreGrant is the last RestoreKeyspaces, as the policy brings it to the groups. It leaves
// with the first change of the policy after it has ended or expired. The zero value allows nothing.
type RestoreGrant struct {
	ID      wire.Digest // of the proposal. A keyspace remembers it, and so takes each restore once
	Plan    wire.Digest
	Target  string
	Table   bool
	Expires int64 // milliseconds since 1970
}

func (g *RestoreGrant) code(c *codec.Coder) {
	if c.String(&g.Target, message.MaxKeyspace); g.Target != "" {
		codec.Hash(&g.ID, c)
		codec.Hash(&g.Plan, c)
		c.Bools(&g.Table)
		codec.Numbers(c, &g.Expires)
	}
}

// subject names the target in replicated texts.
func (g *RestoreGrant) subject() string {
	if g.Table {
		return fmt.Sprintf("the table in %+q", g.Target)
	}
	return fmt.Sprintf("keyspace %+q", g.Target)
}

// Covers reports whether the restore of a keyspace may begin at a time.
func (g *RestoreGrant) Covers(keyspace []byte, now int64) bool {
	return now <= g.Expires && g.Target != "" && (string(keyspace) == g.Target || g.Table && bytes.HasPrefix(keyspace, []byte(g.Target)))
}

const (
	openRestoresRow = "o" // from protocol 3 on
	maxOpenRestores = 8
)

// openRestores are the newest approved restores whose end nobody has reported, oldest first.
// A restore may outlast its grant in the policy.
type openRestores []RestoreGrant

func (o *openRestores) Code(c *codec.Coder) { codec.List(c, o, maxOpenRestores, (*RestoreGrant).code) }

func (o openRestores) index(id wire.Digest) int {
	return slices.IndexFunc(o, func(g RestoreGrant) bool { return g.ID == id })
}

func (d *Directory) openRestores() openRestores {
	if open := decodeRow[openRestores](d.get(openRestoresRow)); open != nil {
		return *open
	}
	return nil
}

// dropSpentGrant keeps a grant that nobody needs from travelling with every later policy.
func (d *Directory) dropSpentGrant(p *Policy) {
	if g := p.Restore; g.Target != "" && (d.now > g.Expires || d.openRestores().index(g.ID) < 0) {
		p.Restore = RestoreGrant{}
	}
}

// EndRestore records an operator's word that an approved restore has finished or was cancelled.
// It does so once for each approval, so that one operator cannot expire other events.
func (d *Directory) EndRestore(by auth.PublicKey, id wire.Digest, cancelled bool) error {
	h, open := d.Head(), d.openRestores()
	if !h.IsOperator(by) {
		return errors.New("only an operator can report the end of a restore")
	}
	at := open.index(id)
	if at < 0 {
		return nil
	}
	outcome := "finished"
	if cancelled {
		outcome = "was cancelled, and left it empty"
	}
	d.Note(EventRecovery, "An operator reported that the restore of %s %s.", open[at].subject(), outcome)
	d.signLastNote(h.Operators, by)
	open = slices.Delete(open, at, at+1)
	d.put(openRestoresRow, &open)
	return nil
}
