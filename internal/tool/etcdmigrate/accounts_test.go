package etcdmigrate

import (
	"reflect"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/tagma-db/tagma/kv"
)

func TestOnlyRootGetsThePasswordOfAnExport(t *testing.T) {
	x := accountExport{rootHash: []byte("hash")}
	for name, want := range map[string]string{kv.Root: "hash", "admin": ""} {
		if got := x.userRecord(name, []string{kv.Root}).Password; string(got) != want {
			t.Errorf("user %s has the password %q, want %q", name, got, want)
		}
	}
}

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
