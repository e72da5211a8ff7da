package ledger

import "hash/crc32"

// This file defines the stored format of a ledger. ledger.go explains the fields of a Run. encode.go writes the format,
// and decode.go reads it. A store writes the whole ledger with each fetch and each settlement, so a run usually takes
// only a few bytes: the format has deltas in place of sequences and times, and refers back to repeated leases and
// strings.
//
// Processes of the last release read this format, and so do the view rheo_lag of mysqlstore and the functions in
// pgstore/sql/functions/ledger. add_leases.sql and write_stand_in.sql of pgstore also write it. So no constant here may
// change. New state needs a new version, which only ledgers with that state get. TestEncodingIsPinned guards the old
// ones.

// The encoding of a ledger. Numbers are uvarints in their shortest form unless
// said otherwise; a delta is a difference, zigzag coded, that wraps around.
//
//	version     1 byte
//	cursor
//	missed      from version 3 on; not 0 in version 3: how many events were removed before the group reached them
//	rows        only in version 4: the fields of [Rows] (rows.go), which sums up the unfinished events that are stored outside the ledger:
//	            Set, Stamp, Count, Failed, PutOff, Floor, Due, and Unranked<<1 with 1 more if InOrder
//	runs        how many
//	each run:   head      attempt<<5 | flags; from version 2 on, attempt<<6 | flags
//	            gap-1     if flagGap:  sequences between the run before, or 0, and this
//	            length-2  if flagLong
//	            reason    if flagReason: a string, not empty
//	            strikes   if flagStrikes: strikes<<1, and 1 more if the lease is alone; not 0
//	            if leased, unless flagSameLease (as the leased run before):
//	            lease     1 to 16 to repeat a lease, counted back among those written in full; or 0, and the lease in full:
//	                        claim     8 bytes, little endian: the fencing token of the fetch
//	                        expires   delta to that of the last lease written in full, or to 0
//	                        consumer  a string
//	            if available (not leased), unless flagDueAtOnce:
//	            at        the due time, as a delta to the last such at, or 0
//	checksum    CRC-32C of all of the above, 4 bytes, little endian
//
// Strikes count against a possible poison message when its lease expires. A lease is alone if its process handles nothing else.
//
// A string is 0 if empty, else its place in the order of first use, from 1; at
// its first use its length and bytes follow.
//
// There is one encoding of a state. Decoding accepts no other: it refuses data that
// could be shorter. So a ledger has version 4 if it has rows, else 3 if its group has missed events, else 2 if it has strikes.
const (
	versionPlain   = 1
	versionStrikes = 2
	versionMissed  = 3
	versionRows    = 4
)

// The flags in the head of a run. Bit 4 has one meaning for a leased run, and another for an available one.
const (
	flagLeased    = 1 << 0
	flagGap       = 1 << 1
	flagLong      = 1 << 2
	flagReason    = 1 << 3
	flagSameLease = 1 << 4
	flagDueAtOnce = 1 << 4
	flagStrikes   = 1 << 5 // from version 2 on
)

// countFlagBits returns the number of flags in the head of a run.
func countFlagBits(version byte) int {
	if version == versionPlain {
		return 5
	}
	return 6
}

// leasesBack is how far back a run may refer among the leases written in full. It is a part of the stored format.
// A fetch gives one lease to neighbouring events, so the runs of that lease lie close together.
const leasesBack = 16

// newLeaseMark stands in place of that distance if the lease follows in full.
const newLeaseMark = 0

const checksumSize = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encodingVersion returns the lowest version that can express the ledger.
func (l *Ledger) encodingVersion() byte {
	if l.rows.Count > 0 {
		return versionRows
	}
	if l.missed > 0 {
		return versionMissed
	}
	for run := range l.runs.all() {
		if run.Strikes > 0 {
			return versionStrikes
		}
	}
	return versionPlain
}

// packFlag shifts a number left, and puts a flag into its lowest bit.
func packFlag(number uint64, flag bool) uint64 {
	if flag {
		return number<<1 | 1
	}
	return number << 1
}

func unpackFlag(packed uint64) (number uint64, flag bool) { return packed >> 1, packed&1 != 0 }

// zigzag maps 0, -1, 1, -2 to 0, 1, 2, 3, so that small differences of either sign have a short uvarint.
func zigzag(delta int64) uint64 { return uint64(delta<<1) ^ uint64(delta>>63) }

func unzigzag(coded uint64) int64 { return int64(coded>>1) ^ -int64(coded&1) }
