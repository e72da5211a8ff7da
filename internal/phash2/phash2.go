// Package phash2 chooses the partition for a key. A key's events stay in order only if they all go to the same
// partition, so every process and every release must make the same choice, and the hash must never change. For example,
// in a stream with 16 partitions:
//
//	Partition("abc", 16) → 11
package phash2

import "encoding/binary"

// Partition returns the key's partition, from 0 to n-1. It computes Erlang's phash2/2 of the key as a binary, so that
// Elixir and Go programs that append to the same stream agree. The SQL function partition_of in pgstore must give the
// same result.
func Partition(key string, n int) int {
	return int(uint64(blockHash(key, phashBinary)) % uint64(n))
}

const (
	phashGolden = 0x9e3779b9
	phashBinary = phashGolden * 13 & 0xffffffff // phash2's salt for the binary type
)

// blockHash is Bob Jenkins' lookup2 hash, as Erlang/OTP uses it in phash2.
func blockHash(key string, initial uint32) uint32 {
	if key == "" {
		return initial
	}
	k := []byte(key)
	a := uint32(phashGolden)
	b := uint32(phashGolden)
	c := initial
	for len(k) >= 12 {
		a += binary.LittleEndian.Uint32(k)
		b += binary.LittleEndian.Uint32(k[4:])
		c += binary.LittleEndian.Uint32(k[8:])
		a, b, c = mix(a, b, c)
		k = k[12:]
	}
	// The low byte of c is reserved for the length, so the last word of the tail is shifted up by one byte.
	var tail [13]byte
	n := copy(tail[:8], k)
	copy(tail[9:], k[n:])
	a += binary.LittleEndian.Uint32(tail[0:])
	b += binary.LittleEndian.Uint32(tail[4:])
	c += binary.LittleEndian.Uint32(tail[8:]) + uint32(len(key))
	_, _, c = mix(a, b, c)
	return c
}

func mix(a, b, c uint32) (uint32, uint32, uint32) {
	a = (a - b - c) ^ c>>13
	b = (b - c - a) ^ a<<8
	c = (c - a - b) ^ b>>13
	a = (a - b - c) ^ c>>12
	b = (b - c - a) ^ a<<16
	c = (c - a - b) ^ b>>5
	a = (a - b - c) ^ c>>3
	b = (b - c - a) ^ a<<10
	c = (c - a - b) ^ b>>15
	return a, b, c
}
