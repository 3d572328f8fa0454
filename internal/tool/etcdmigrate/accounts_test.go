package etcdmigrate

import (
	"reflect"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/tagma-db/tagma/kv"
)

func TestPermissionsKeepTheirMeaning(t *testing.T) {
	a, b := []byte("a"), []byte("b")
	got := permissionsOf(&authpb.Role{KeyPermission: []*authpb.Permission{
		{PermType: authpb.Permission_READ, RangeEnd: a},
		{PermType: authpb.Permission_READ, Key: a, RangeEnd: b},
		{PermType: authpb.Permission_WRITE, Key: a, RangeEnd: b},
		{PermType: authpb.Permission_READWRITE, Key: b, RangeEnd: a},
		{PermType: authpb.Permission_READWRITE},
		{PermType: 7, Key: b},
	}})
	want := []kv.Permission{
		{Interval: kv.Interval{Key: []byte{0}, End: a}, Read: true},
		{Interval: kv.Interval{Key: a, End: b}, Read: true, Write: true},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
