package etcdmigrate

import (
	"fmt"
	"slices"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/kv"
)

const (
	bucketUsers = "authUsers"
	bucketRoles = "authRoles"

	maxAccountBytes = 16 << 20 // of the record of one user or role
)

// accounts are the users and roles of a snapshot, each sorted by name.
type accounts struct {
	users []*authpb.User
	roles []*authpb.Role
}

func (s *Snapshot) accounts() (a accounts, err error) {
	err = catchFaults(func() error {
		return s.db.View(func(tx *bbolt.Tx) (err error) {
			if a.users, err = readNamed[authpb.User](tx, bucketUsers); err == nil {
				a.roles, err = readNamed[authpb.Role](tx, bucketRoles)
			}
			return err
		})
	})
	if err != nil {
		return a, damaged(s.db.Path(), err)
	}
	return a, nil
}

type namedRecord[T any] interface {
	*T
	proto.Message
	GetName() []byte
}

func readNamed[T any, P namedRecord[T]](tx *bbolt.Tx, bucket string) (records []P, err error) {
	if b := tx.Bucket([]byte(bucket)); b != nil {
		err = b.ForEach(func(name, value []byte) error {
			record := P(new(T))
			if !decodeAccount(value, record) || !slices.Equal(record.GetName(), name) {
				return fmt.Errorf("the record %.128q in %s is corrupt", name, bucket)
			}
			records = append(records, record)
			return nil
		})
	}
	return records, err
}

// decodeAccount counts the fields first, because an empty one of two bytes takes a hundred in
// memory. Roles and permissions are distinct, so only a few can be shorter than four bytes.
func decodeAccount(raw []byte, record proto.Message) bool {
	for rest, allowed := raw, 512+len(raw)/4; len(rest) > 0; allowed-- {
		_, _, size := protowire.ConsumeField(rest)
		if size < 0 || allowed == 0 {
			return false
		}
		rest = rest[size:]
	}
	return len(raw) <= maxAccountBytes && proto.Unmarshal(raw, record) == nil
}

// operations returns what creates the accounts.
func (a accounts) operations(secretOf func(*authpb.User) kv.Secret) (ops []kv.Access) {
	exists := map[string]bool{kv.Root: true}
	for _, role := range a.roles {
		name := string(role.Name)
		exists[name], ops = true, append(ops, kv.Access{Do: kv.RoleAdd, Role: name})
		for _, p := range permissionsOf(role) {
			ops = append(ops, kv.Access{Do: kv.RoleGrant, Role: name, Permission: p})
		}
	}
	for _, user := range a.users {
		ops = append(ops, kv.Access{Do: kv.UserAdd, User: string(user.Name), Secret: secretOf(user)})
		for _, role := range user.Roles {
			if exists[role] {
				ops = append(ops, kv.Access{Do: kv.UserGrant, User: string(user.Name), Role: role})
			}
		}
	}
	return ops
}

// permissionsOf omits permissions that allow nothing. etcd can hold several for one range,
// which add up, whereas a later kv.RoleGrant replaces an earlier one.
func permissionsOf(role *authpb.Role) (list []kv.Permission) {
	index := map[[2]string]int{}
	for _, from := range role.KeyPermission {
		both := from.PermType == authpb.Permission_READWRITE
		p := kv.Permission{Interval: kv.Interval{Key: from.Key, End: from.RangeEnd},
			Read: both || from.PermType == authpb.Permission_READ, Write: both || from.PermType == authpb.Permission_WRITE}
		if len(p.Key) == 0 && len(p.End) > 0 {
			p.Key = allKeys.Key
		}
		id := [2]string{string(p.Key), string(p.End)}
		if at, ok := index[id]; ok {
			list[at].Read, list[at].Write = list[at].Read || p.Read, list[at].Write || p.Write
		} else if len(p.Key) > 0 && !p.Empty() && (p.Read || p.Write) {
			index[id], list = len(list), append(list, p)
		}
	}
	return list
}
