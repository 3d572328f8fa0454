package group

import (
	"slices"
	"testing"
)

func TestRowsHaveDistinctFirstBytes(t *testing.T) {
	rows := []byte{rowRetired, rowRecord, rowSpans, rowPolicy, rowStatements, rowSurvey, rowReport, rowLoads, rowRecorded, rowTimeline, rowFloors,
		rowPace, RowSplit, rowVersionFloor, rowLastPart, rowHolds, rowLastLegacyCommand, rowPage, rowDirty, rowPartial, rowDebt, RowRestore, rowRotations,
		rowRollback, rowPageSize}
	if !slices.IsSorted(rows) || len(slices.Compact(slices.Clone(rows))) != len(rows) {
		t.Errorf("the first bytes % x do not rise", rows)
	}
}
