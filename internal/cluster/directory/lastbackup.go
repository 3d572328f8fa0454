package directory

import (
	"github.com/tagma-db/tagma/internal/base/codec"
)

const lastBackupRow = "l" // from protocol 3 on

// BackupRecord is what a key with the backup right has reported of a completed backup.
type BackupRecord struct {
	Time        int64 // of its oldest group's state, in milliseconds since 1970
	Bytes       int64 // that it has written
	Groups      int
	Incremental bool
	Spare       codec.Spare
}

// Code implements codec.Value.
func (r *BackupRecord) Code(c *codec.Coder) {
	codec.Numbers(c, &r.Time, &r.Bytes)
	codec.Numbers(c, &r.Groups)
	c.Bools(&r.Incremental)
	r.Spare.Code(c)
	c.Require(r.Time > 0 && r.Bytes >= 0 && r.Groups > 0 && r.Groups <= MaxNodes)
}

// RecordBackup replaces the record of the last backup. A time in the future would silence
// the alert for too long, so it counts as the present.
func (d *Directory) RecordBackup(r BackupRecord, present int64) {
	r.Time = max(1, min(r.Time, present))
	d.put(lastBackupRow, &r)
}

// LastBackupTime returns the Time of the last backup, or 0.
func (s *Snapshot) LastBackupTime() int64 {
	if s.LastBackup == nil {
		return 0
	}
	return s.LastBackup.Time
}
