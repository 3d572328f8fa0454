package doctor

import (
	"fmt"
	"time"
)

func (e *examination) backup() string {
	fix := e.command("backup DIR --incremental")
	if e.LastBackup.IsZero() {
		e.found(Note, fix, "the cluster has no record of a backup")
		return "none is recorded"
	}
	age := max(0, e.Time.Sub(e.LastBackup)).Round(time.Second)
	if age > e.limits.BackupAge {
		e.found(Problem, fix, "the last backup is of %s; check its schedule", e.LastBackup.UTC().Format(time.RFC3339))
	}
	if e.DamagedFiles > 0 {
		e.found(Problem, "tagma backup ls SERIES  # on the backup host", "earlier backups cannot be restored, and are not pruned, if they need a damaged file (damaged files: %d); do what the listing advises for the damaged ones, if any, and then take a backup", e.DamagedFiles)
		return fmt.Sprintf("the last backup is %v old, and earlier ones are damaged", age)
	}
	return fmt.Sprintf("the last backup is %v old", age)
}

func (e *examination) restores() string {
	for _, r := range e.Status.Restores {
		e.found(Problem, e.command("events")+"  # names its backup", "%s; repeat its `tagma restore` command with --yes --restore-access, and with the same backup or any other that has it", r)
	}
	summary := fmt.Sprintf("%d unfinished", len(e.Status.Restores))
	if r := e.Status.Staged; r != nil {
		if r.Closed {
			e.found(Problem, e.command("group ls"), "%s", r)
		}
		return r.String()
	}
	if !e.AllRestores {
		summary += " in the groups that answer"
	}
	return summary
}
