package client

import (
	"reflect"
	"testing"
)

func TestTableWatchOptionsHideNoField(t *testing.T) {
	for inner := range reflect.TypeFor[WatchOptions]().Fields() {
		if f, _ := reflect.TypeFor[TableWatchOptions]().FieldByName(inner.Name); len(f.Index) == 1 {
			t.Errorf("TableWatchOptions has two fields named %s", inner.Name)
		}
	}
}
