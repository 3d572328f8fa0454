package etcdmigrate

import (
	"bytes"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

func FuzzAccount(f *testing.F) {
	const emptyPermission, shortestPermission, emptyRole = "\x12\x00", "\x12\x03\x12\x01k", "\x1a\x00"
	if !decodeAccount(bytes.Repeat([]byte(shortestPermission), 10_000), new(authpb.Role)) {
		f.Error("a role with many permissions is refused")
	}
	for _, entry := range []string{emptyPermission, shortestPermission, emptyRole} {
		f.Add(bytes.Repeat([]byte(entry), 10_000))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		limit := allocs.Limit{PerByte: 40, Fixed: 128 << 10}
		allocs.Check(t, len(raw), limit, func() { decodeAccount(raw, new(authpb.Role)) })
		allocs.Check(t, len(raw), limit, func() { decodeAccount(raw, new(authpb.User)) })
	})
}
