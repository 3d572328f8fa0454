// Package syncs lets a test see what storage.Disk has made durable, for code that works on
// the real file system and so cannot run on a storage.CrashFS. Importing it wraps that file system.
package syncs
