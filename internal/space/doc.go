// Package space encodes what replicas tell clients about the size of keyspaces.
// Package host keeps the accounts.
package space
