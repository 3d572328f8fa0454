package etcdmigrate

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

const (
	accountAttempts = 5  // to read all users and roles without a change in between
	accountsAtOnce  = 16 // that are read together; a role may have 256 KiB
)

// accountExport writes the users and roles of a keyspace into a snapshot. Replicas reveal no passwords,
// so the users get no hash, which locks them in etcd too.
type accountExport struct {
	source   *client.Client
	db       *database
	rootHash []byte // nil if root is locked like the others
}

// exportAccounts writes the users, the roles and the authentication state as they were at one moment.
// A mixture of two moments could give a user a permission that the user never had.
func exportAccounts(ctx context.Context, c *client.Client, db *database, rootPassword string) (err error) {
	x := accountExport{source: c, db: db}
	if rootPassword != "" {
		if x.rootHash, err = bcrypt.GenerateFromPassword([]byte(rootPassword), bcrypt.DefaultCost); err != nil {
			return advice.Wrap(err, "choose a password of at most 72 bytes", "etcd cannot store that password: %v", err)
		}
	}
	before, err := x.ask(ctx, kv.Access{Do: kv.AccessStatus})
	if err != nil {
		return err
	}
	for range accountAttempts {
		failure := x.write(ctx, before.Enabled)
		after, err := x.ask(ctx, kv.Access{Do: kv.AccessStatus})
		if err != nil || after.Rules == before.Rules && after.Enabled == before.Enabled {
			return cmp.Or(failure, err)
		}
		before = after
	}
	return advice.Refuse("repeat the command", "the users and roles of the keyspace keep changing")
}

func (x accountExport) ask(ctx context.Context, op kv.Access) (kv.AccessReply, error) {
	result, err := x.source.Execute(ctx, op)
	reply, _ := result.Reply.(kv.AccessReply)
	return reply, err
}

func (x accountExport) write(ctx context.Context, enabled bool) error {
	if err := x.db.update(0, emptyBuckets(bucketAuth, bucketUsers, bucketRoles)); err != nil {
		return err
	}
	err := x.copyAll(ctx, bucketUsers, kv.UserList, x.user)
	if enabled && errors.Is(err, kv.CodeDenied) { // only the root role may list them
		err = x.db.update(0, func(tx *bbolt.Tx) error {
			return putRecord(tx, bucketUsers, []byte(kv.Root), x.userRecord(kv.Root, []string{kv.Root}))
		})
	} else if err == nil {
		err = x.copyAll(ctx, bucketRoles, kv.RoleList, x.role)
	}
	if err != nil || !enabled {
		return err
	}
	return x.db.update(0, func(tx *bbolt.Tx) error {
		state := tx.Bucket([]byte(bucketAuth))
		return cmp.Or(state.Put([]byte(authEnabled), []byte{1}), state.Put([]byte(authRevision), binary.BigEndian.AppendUint64(nil, 1)))
	})
}

// copyAll fills a bucket with the record of each name in a list.
func (x accountExport) copyAll(ctx context.Context, bucket string, list kv.Verb, read func(context.Context, string) (proto.Message, error)) error {
	listed, err := x.ask(ctx, kv.Access{Do: list})
	if err != nil {
		return err
	}
	if list == kv.RoleList {
		listed.Names = slices.DeleteFunc(listed.Names, isImportRole)
	}
	for names := range slices.Chunk(listed.Names, accountsAtOnce) {
		records := make([]proto.Message, len(names))
		if err := async.Each(len(names), len(names), func(i int) (err error) {
			records[i], err = read(ctx, names[i])
			return err
		}); err != nil {
			return err
		}
		size := 0
		for _, record := range records {
			size += proto.Size(record)
		}
		err := x.db.update(size, func(tx *bbolt.Tx) error {
			for i, name := range names {
				if err := putRecord(tx, bucket, []byte(name), records[i]); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func isImportRole(name string) bool { return name == importRole }

func (x accountExport) user(ctx context.Context, name string) (proto.Message, error) {
	roles, err := x.ask(ctx, kv.Access{Do: kv.UserGet, User: name})
	return x.userRecord(name, slices.DeleteFunc(roles.Names, isImportRole)), err
}

func (x accountExport) userRecord(name string, roles []string) *authpb.User {
	record := &authpb.User{Name: []byte(name), Roles: roles, Options: &authpb.UserAddOptions{}}
	if name == kv.Root {
		record.Password = x.rootHash
	}
	return record
}

func (x accountExport) role(ctx context.Context, name string) (proto.Message, error) {
	reply, err := x.ask(ctx, kv.Access{Do: kv.RoleGet, Role: name})
	record := &authpb.Role{Name: []byte(name)}
	for _, p := range reply.Permissions {
		kind := authpb.Permission_READWRITE
		if !p.Write {
			kind = authpb.Permission_READ
		} else if !p.Read {
			kind = authpb.Permission_WRITE
		}
		record.KeyPermission = append(record.KeyPermission, &authpb.Permission{PermType: kind, Key: p.Key, RangeEnd: p.End})
	}
	return record, err
}
