package kv

import "github.com/tagma-db/tagma/internal/state/keyscan"

// deleteRole removes a role, also from the users that have it.
func (s *store) deleteRole(name string) {
	s.rules++
	s.rows.Delete(rulesKey(rulesRole, name))
	for _, u := range s.usersWith(name) {
		u.roles = without(u.roles, name)
		u.write(s.rows)
	}
}

// usersWith returns the users that have a role. One scan is faster than a lookup for each, which earlier versions pay for.
func (s *store) usersWith(role string) (users []user) {
	if !s.hasAllowance() {
		for _, name := range s.names(rulesUser) {
			if u, _ := readUser(s.rows, name); u.has(role) {
				users = append(users, u)
			}
		}
		return users
	}
	s.rows.Scan(rulesKey(rulesUser, ""), rulesKey(rulesUser+1, ""), func(row, value []byte) bool {
		if u := decodeUser(string(row[2:]), value); u.has(role) {
			users = append(users, u)
		}
		return true
	})
	return users
}

// maxUserBytes bounds all users with the names of their roles, because the deletion of a role may rewrite them all.
const maxUserBytes = 4 << 20

func (s *store) userBytes() (bytes int) {
	keyscan.Scan(s.rows, rulesKey(rulesUser, ""), rulesKey(rulesUser+1, ""), func(_ []byte, length int) bool {
		bytes += length
		return true
	})
	return bytes
}
