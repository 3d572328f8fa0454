package wire

import (
	"bytes"
	"crypto/sha256"
	"slices"
)

// A client that writes to many keyspaces sends many requests at once, and a signature for each would cost it and
// every replica more than the operations do. So such requests can share one:
//
//  1. The client builds a hash tree. Each leaf is the SHA-256 of a frame up to its trailer. A parent is the SHA-256
//     of the byte 1 and its two children, the lower first, so a path needs no directions.
//  2. It signs the root, as the body of a frame of kindRoot. The leaves already name the cluster.
//  3. Each trailer gets that signature, and the digests that lead from its leaf to the root.
//
// Every request can still be checked alone, by anybody. A verifier that remembers a valid root needs only hashes for the others.
// For example, 64 requests need one signature, and each grows by 192 bytes.
//
// A leaf's input begins with the magic, so no parent can pass for a leaf, nor a leaf for a parent.

const (
	kindRequest = 1 // the only kind that may have a path, so that a vote keeps its one size and form
	kindRoot    = 0x88

	maxPath    = 6 // digests
	digestSize = len(Digest{})
)

// SharesSignature reports whether the frame's signature covers other frames too. Only builds with protocol
// version 8 decode such a frame.
func (f *Frame) SharesSignature() bool { return len(f.path()) > 0 }

// path returns the digests at the end of the trailer.
func (f *Frame) path() []byte { return f.raw[min(SignedOverhead+len(f.Body), len(f.raw)):] }

// content is everything before the trailer.
func (f *Frame) content() []byte { return f.raw[:headerSize+4+len(f.Body)] }

// root follows the frame's path.
func (f *Frame) root() Digest {
	node := Digest(sha256.Sum256(f.content()))
	for path := f.path(); len(path) > 0; path = path[digestSize:] {
		node = parent(node, Digest(path))
	}
	return node
}

func parent(a, b Digest) Digest {
	if bytes.Compare(a[:], b[:]) > 0 {
		a, b = b, a
	}
	input := [1 + 2*digestSize]byte{1}
	copy(input[1:], a[:])
	copy(input[1+digestSize:], b[:])
	return sha256.Sum256(input[:])
}

func rootStatement(root Digest) []byte {
	w := begin(Header{Kind: kindRoot, Author: NoAuthor}, len(root), 0)
	w.Raw(root[:])
	return w.B
}

// SignTogether gives requests new trailers, and calls sign once for each 64 of them. A single one gets an ordinary signature.
// Each may grow by 192 bytes, which must fit into MaxFrame. It replaces the frames in place, so nobody but their maker may have seen them.
func SignTogether(requests []*Frame, sign func(statement []byte) []byte) {
	for frames := range slices.Chunk(requests, 1<<maxPath) {
		if len(frames) == 1 {
			frames[0].replaceTrailer(sign(frames[0].content()), nil)
			continue
		}
		levels := hashTree(frames)
		signature := sign(rootStatement(levels[len(levels)-1][0]))
		path := make([]byte, 0, maxPath*digestSize)
		for i, f := range frames {
			path = path[:0]
			for height, level := range levels {
				if sibling := i>>height ^ 1; sibling < len(level) {
					path = append(path, level[sibling][:]...)
				}
			}
			f.replaceTrailer(signature, path)
		}
	}
}

// hashTree returns the levels from the leaves to the root. The last node of an odd level moves up unchanged.
func hashTree(frames []*Frame) (levels [][]Digest) {
	level := make([]Digest, len(frames))
	for i, f := range frames {
		level[i] = sha256.Sum256(f.content())
	}
	for len(level) > 1 {
		next := make([]Digest, 0, (len(level)+1)/2)
		for pair := range slices.Chunk(level, 2) {
			if len(pair) == 1 {
				next = append(next, pair[0])
			} else {
				next = append(next, parent(pair[0], pair[1]))
			}
		}
		levels, level = append(levels, level), next
	}
	return append(levels, level)
}

func (f *Frame) replaceTrailer(signature, path []byte) {
	raw := make([]byte, 0, SignedOverhead+len(f.Body)+len(path))
	*f = *seal(append(raw, f.content()...), signature, path)
}
