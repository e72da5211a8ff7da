package ledger

import "hash/crc32"

// This file defines how a ledger is stored. Since a store rewrites the whole ledger for every fetch and settlement, the
// format is compact: it stores sequences and times as deltas and refers back to repeated leases and strings, so a run
// usually takes only a few bytes.
//
// Besides decode.go, the format is read by mysqlstore's rheo_lag view and by pgstore's migrations. Never change a
// constant here. New state needs a new version, used only for ledgers that contain that state.
// TestEncodingIsPinned guards the existing versions.

// The layout of an encoded ledger. Unless noted, numbers are uvarints in their shortest form. A delta is a zigzag-coded
// difference that wraps around.
//
//	version     1 byte
//	cursor
//	missed      since version 3: events removed before the group reached them; not 0 in version 3
//	rows        only in version 4: the fields of [Rows], in the order Set, Stamp, Count, Failed,
//	            PutOff, Floor, Due, and Unranked<<1 | InOrder
//	runs        the number of runs
//	each run:   head      attempt<<5 | flags; since version 2, attempt<<6 | flags
//	            gap-1     if flagGap: the number of sequences since the previous run, or since 0
//	            length-2  if flagLong
//	            reason    if flagReason: a non-empty string
//	            strikes   if flagStrikes: Strikes<<1 | Alone, where Strikes is not 0
//	            if leased, unless flagSameLease (the same as the previous leased run):
//	            lease     1 to 16 to refer back among the leases written in full, or 0 followed by:
//	                        claim     8 bytes, little endian: the fetch's fencing token
//	                        expires   a delta from the last lease written in full, or from 0
//	                        consumer  a string
//	            if available, unless flagDueAtOnce:
//	            at        the due time, as a delta from the previous due time, or from 0
//	checksum    CRC-32C of all of the above, 4 bytes, little endian
//
// A string is written as its index in order of first use, starting at 1, or as 0 if it is empty. On first use, its
// length and bytes follow.
//
// Each state has exactly one encoding, and the decoder rejects data that could have been shorter. A ledger therefore
// always uses the lowest version that can express it.
const (
	versionPlain   = 1
	versionStrikes = 2
	versionMissed  = 3
	versionRows    = 4
)

// The flags in a run's head. The meaning of bit 4 depends on whether the run is leased.
const (
	flagLeased    = 1 << 0
	flagGap       = 1 << 1
	flagLong      = 1 << 2
	flagReason    = 1 << 3
	flagSameLease = 1 << 4
	flagDueAtOnce = 1 << 4
	flagStrikes   = 1 << 5 // since version 2
)

func countFlagBits(version byte) int {
	if version == versionPlain {
		return 5
	}
	return 6
}

// leasesBack is how far back a run may refer among the leases written in full. A short window is enough because a fetch
// leases neighbouring events, so runs with the same lease lie close together.
const leasesBack = 16

// newLeaseMark is written instead of a back reference when a complete lease follows.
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
