// Package shardwalk reads a range of a table one shard at a time, for tasks that must see every key and need no order.
//
// A page in key order asks every shard, so its cost grows with the table. A walk takes the shards in the order of
// their places instead, and each read asks one. Its [Position] can be stored, and any client can go on from there.
//
// A walk returns every key that exists from its start to its end, whatever splits and moves meanwhile. It may return a key twice:
//
//  1. A position's key says how far the walk has come in one place, and so holds for both halves if that splits.
//  2. The walk goes on in the first half, which becomes its place. It later reads the second half from the start.
//  3. If a recovery has undone a split, the key holds for only a part of the shard, so the walk reads all of that.
//
// For example, a walk is at key "m" of shard 3, which then splits. It reads 3/0 from "m" on, then all of 3/1, and then shard 4.
//
// This package has the positions, and client.TableControl.Walk reads from them.
package shardwalk
