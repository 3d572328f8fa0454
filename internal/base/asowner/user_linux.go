package asowner

import (
	"runtime"
	"slices"

	"golang.org/x/sys/unix"
)

// user is the owner of a file. The group of root's files does not matter, so they all have the zero value.
type user struct{ uid, gid int }

var root user

func ownerOf(stat *unix.Stat_t) user {
	if stat.Uid == 0 {
		return root
	}
	return user{int(stat.Uid), int(stat.Gid)}
}

// hasCapabilities reports whether this root has some of root's powers, which a container may withhold.
func hasCapabilities(wanted ...int) bool {
	var sets [2]unix.CapUserData
	if unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]) != nil {
		return false
	}
	return !slices.ContainsFunc(wanted, func(c int) bool { return sets[c/32].Effective&(1<<(c%32)) == 0 })
}

// run calls op on a thread that has the user's rights to files, and none of root's groups. Unlike
// those of package syscall, these calls change only the calling thread.
func (u user) run(op func() error) error {
	if u == root {
		return op()
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	groups, err := unix.Getgroups()
	if err != nil {
		return err
	}
	if unix.Setgroups(nil) == nil {
		defer func() { _ = unix.Setgroups(groups) }() // it has just been allowed
	}
	gid, _ := unix.SetfsgidRetGid(u.gid) // neither call reports a failure
	uid, _ := unix.SetfsuidRetUid(u.uid)
	defer func() { _, _ = unix.Setfsuid(uid), unix.Setfsgid(gid) }()
	return op()
}
