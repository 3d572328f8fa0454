package health

import (
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// CheckPermanent refuses a list of permanent keyspaces that adds some and drops others. Its
// author has probably meant to add, and the shards of the dropped ones would compact at once.
func (p Preview) CheckPermanent() error {
	was, is := p.Before.Policy.Permanent, p.After.Policy.Permanent
	lifted, added := was.Beyond(is), is.Beyond(was)
	if len(lifted) == 0 || len(added) == 0 {
		return nil
	}
	both := shell.Line("tagma", "config", "set", directory.PermanentName, string(was)+","+string(is))
	return advice.Refuse("to keep them, run `"+both+"`; to replace them, add --force", //quoted: by Line
		"the new value replaces the whole list, so %s would no longer be permanent", strings.Join(lifted, ", "))
}

func (i *Impact) comparePermanent(was, is directory.Permanent) {
	if lifted := was.Beyond(is); len(lifted) > 0 {
		i.warn("Keys with admin can then erase the history of %s, and their tables compact theirs at once.", strings.Join(lifted, ", "))
	}
	if added := is.Beyond(was); len(added) > 0 {
		i.effect("The history of %s then grows for ever, and counts towards quotas.", strings.Join(added, ", "))
	}
}
