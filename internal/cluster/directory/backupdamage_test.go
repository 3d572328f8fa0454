package directory

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func TestOnlyItsOwnSeriesOrTimeClearsAReportOfDamage(t *testing.T) {
	var last *BackupRecord
	for i, step := range []struct {
		hour    int64
		checked []SeriesDamage
		want    int
	}{
		{1, []SeriesDamage{{Series: 1}}, 0},
		{2, []SeriesDamage{{Series: 1, Files: 2}}, 2},
		{3, nil, 2},
		{4, []SeriesDamage{{Series: 2}}, 2},
		{5, []SeriesDamage{{Series: 2, Files: 5}}, 7},
		{6, []SeriesDamage{{Series: 1, Files: 1}}, 6},
		{7, []SeriesDamage{{Series: 2}}, 1},
		{32, nil, 1},
		{33, nil, 0},
	} {
		r := &BackupRecord{Time: step.hour * 3_600_000, Groups: 1}
		r.ReportDamage(last, step.checked...)
		last = decodeRow[BackupRecord](codec.Encode(r))
		if got := last.DamagedFiles(); got != step.want || got == 0 && last.Spare != "" {
			t.Errorf("step %d leaves %d damaged files in %q, want %d", i, got, last.Spare, step.want)
		}
	}
}

// A key with the backup right can record any report.
func TestFalseReportsNeitherHideDamageNorStay(t *testing.T) {
	for time, want := range map[int64]int{1: 5 + maxDamagedSeries - 1, 2 + damageMillis: 5} {
		var all damageReports
		for series := range uint64(maxDamagedSeries) {
			all = append(all, SeriesDamage{1 + series, 1, time})
		}
		r := &BackupRecord{Time: 1, Groups: 1}
		r.ReportDamage(&BackupRecord{Spare: codec.Spare(codec.Encode(&all))}, SeriesDamage{Files: 5})
		if got := r.DamagedFiles(); got != want {
			t.Errorf("after reports of time %d, %d files are damaged, want %d", time, got, want)
		}
	}
}

func FuzzBackupDamage(f *testing.F) {
	f.Add(codec.Encode(&damageReports{{Series: 1, Files: 2, time: 3}}))
	f.Fuzz(func(t *testing.T, spare []byte) {
		allocs.Decoder(t, allocs.Default, spare, func(b []byte) { (&BackupRecord{Spare: codec.Spare(b)}).DamagedFiles() })
		r := &BackupRecord{Time: 1, Groups: 1}
		r.ReportDamage(&BackupRecord{Spare: codec.Spare(spare)}, SeriesDamage{Files: 1})
		if decodeRow[BackupRecord](codec.Encode(r)).DamagedFiles() < 1 {
			t.Error("the previous record hides new damage")
		}
	})
}
