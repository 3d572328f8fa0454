package directory

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

const (
	maxDamagedSeries = 64
	maxDamagedFiles  = 1 << 24

	// damageMillis is how long the report of a series lasts unless its next backup repeats it. The damage
	// of a daily series stays in view, and that of an abandoned one does not.
	damageMillis = 26 * 3_600_000
)

// SeriesDamage is what a backup has found wrong with the earlier ones of its series.
type SeriesDamage struct {
	Series uint64 // a hash of its location
	Files  int    // that are missing or corrupt
	time   int64  // the Time of that backup
}

// damageReports is the Spare of a BackupRecord, newest first. Replicas store it without reading it,
// so it needs no protocol version. Like the rest of the record, it is only as true as its sender.
type damageReports []SeriesDamage

// Code implements codec.Value.
func (all *damageReports) Code(c *codec.Coder) {
	codec.List(c, all, maxDamagedSeries, func(d *SeriesDamage, c *codec.Coder) {
		codec.Numbers(c, &d.Series)
		codec.Numbers(c, &d.Files)
		codec.Numbers(c, &d.time)
		c.Require(d.Files > 0 && d.Files <= maxDamagedFiles && d.time > 0)
	})
}

func (r *BackupRecord) damage() (all damageReports) {
	if r == nil || codec.Decode([]byte(r.Spare), &all) != nil {
		return nil
	}
	return all
}

// ReportDamage adds the results for some series to a record that has its Time. It keeps the recent
// ones of other series from the previous record, which may be nil, so that no other backup hides them.
func (r *BackupRecord) ReportDamage(previous *BackupRecord, checked ...SeriesDamage) {
	var all damageReports
	for _, d := range checked {
		if d.Files > 0 {
			all = append(all, SeriesDamage{d.Series, min(d.Files, maxDamagedFiles), r.Time})
		}
	}
	for _, d := range previous.damage() {
		recent := max(r.Time-d.time, d.time-r.Time) <= damageMillis
		if recent && !slices.ContainsFunc(checked, func(c SeriesDamage) bool { return c.Series == d.Series }) {
			all = append(all, d)
		}
	}
	if all = all[:min(len(all), maxDamagedSeries)]; len(all) > 0 {
		r.Spare = codec.Spare(codec.Encode(&all))
	}
}

// DamagedFiles returns how many files of backups are reported as damaged. The record may be nil.
func (r *BackupRecord) DamagedFiles() (files int) {
	for _, d := range r.damage() {
		files += d.Files
	}
	return files
}
