package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/revert"
)

// findCulprit looks up --client. A key needs no directory, whose group may be down while that of the data is not.
func (r *reverter) findCulprit(ctx context.Context) error {
	if r.client == "" {
		return nil
	}
	var known directory.KnownClients
	err := r.withConn("", func(conn *admin.Conn) error {
		_, err := conn.Directory(ctx)
		if err == nil {
			known = conn.KnownClients()
		}
		return err
	})
	if _, isKey := revert.ParseKey(r.client); err != nil && !isKey {
		return err
	}
	if r.culprit, err = revert.FindClient(known, r.client); err != nil {
		return err
	}
	if r.culprit.Name != "" && !r.culprit.Revoked {
		r.notice("%s is not revoked; if its key was stolen, revoke it first with `tagma client revoke`", r.culprit)
	}
	return nil
}

// checkCulprit keeps a mistyped key or user from passing for one that has done no harm. It discards a new plan that it refuses.
func (r *reverter) checkCulprit(p *revert.Plan) error {
	certain := r.culprit.Name != "" && r.byUser == ""
	if r.client == "" || certain || p.ClientChanges() > 0 {
		return nil
	}
	refusal := advice.Refuse("compare the key and the user with what `tagma history` prints for a damaged key, or give an earlier --at",
		"no change of %s in that time names %s", r.scope, r.author())
	if !r.yes {
		return refusal
	}
	return errors.Join(refusal, p.Remove())
}

// author describes whose changes are undone.
func (r *reverter) author() string {
	if r.byUser == "" {
		return r.culprit.String()
	}
	return fmt.Sprintf("%s as user %q", r.culprit, r.byUser)
}

// revertedClient is the part of a revertSummary that only --client gives.
type revertedClient struct {
	Client     string `json:"client,omitzero"`
	ClientName string `json:"client_name,omitzero"`
	User       string `json:"by_user,omitzero"`
	Partial    bool   `json:"partial,omitzero"` // a transaction of the client may be undone in part
}

// clientLines continues the line with the counts.
func (r *reverter) clientLines(counts revert.Counts) (text string) {
	if counts.Interleaved > 0 {
		text = fmt.Sprintf(", interleaved: %d", counts.Interleaved)
	}
	text += "\nThis covers only the changes of " + r.author() + "."
	if counts.Listed() > 0 {
		text += "\nA transaction of that client may be undone in part. See `tagma history` of each key that is listed with a reason."
	}
	return text
}
