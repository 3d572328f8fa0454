// Package asowner has the file operations of package os, made safe for root in directories that
// belong to other users. For any other user, and on systems other than Linux, they are those of os.
//
// An administrator runs `sudo tagma status` on the directory of a service. With package os, the
// caches that it saves would belong to root, and the service could not read them at its next start.
// The service could also replace a file with a link to /etc/shadow, which root would then read or
// overwrite. The process cannot simply become the service's user, because one command often uses the
// directories of several: a backup reads root's key and writes to the backup user's series.
//
// So each operation decides for itself, in three steps:
//
//  1. It opens the components of the path one by one, and follows only links that root owns. It
//     stops at the first component that is missing, or is another user's link.
//  2. It picks a user. Behind another user's link, that is the link's owner, so the link leads only
//     where its owner could go. A new file or directory is created by the owner of its parent,
//     or by root if that owner may not. What exists is opened, renamed and removed by root.
//  3. It runs on one thread that has this user's file system IDs, and starts from the descriptor of
//     step 1. Replacing a component meanwhile has no effect, nor has adding the one that was
//     missing, and the user need not be allowed to enter the directories above.
//
// Work that takes many operations happens in a directory from [MkdirTemp], which stays root's, and which
// no other directory can replace. [Move] and [Give] pass the result to its new owner, except for the
// copies of secrets that [Reserve] has marked.
//
// A root that may not change its IDs, as in a container without CAP_SETUID, stays root. One that could
// not go on using another user's files, for lack of CAP_DAC_OVERRIDE, keeps those that it creates.
// A test in internal/test/arch keeps the product's code from calling these functions of os directly.
//
// # What an administrator sees
//
// On Linux, you can run any command with `sudo` on the directory of a service, without leaving files
// that the service cannot open. The same holds for a Go program that runs as root.
//
//   - A new file or directory gets the owner and the group of the directory in which it appears. That
//     includes backups and new keys, so keep anything that only root may read in a directory that root owns.
//   - Do not name a new directory in a place where others can write, such as `/tmp`, or below another
//     user's directory. Another user could create it first, and would then own the files in it.
//   - The copy of an existing private key goes only to the owner of the original. So if `restore` or
//     `recover quorum` creates a cluster in another user's directory, its subdirectory `operator` stays
//     root's. Use `chown -R` if you mean to hand that key over.
//   - A new file stays root's if the directory's owner may not write there. It may also do so in a container
//     that lacks one of `CAP_CHOWN`, `CAP_DAC_OVERRIDE`, `CAP_FOWNER`, `CAP_SETUID` and `CAP_SETGID`.
//   - Root follows another user's symbolic link only with that user's rights, and temporary copies behind
//     it belong to that user. If you get "permission denied" for a link that you trust, name its target
//     instead. Without `CAP_SETUID`, root follows all links with its own rights.
//   - If a service fails with "permission denied" because root owns files in its directory, return them
//     to it with `chown -R`.
package asowner
