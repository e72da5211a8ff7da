package ledger

import (
	"encoding/binary"
	"hash/crc32"
)

// This file writes the format described in format.go.
//
// These bytes are stored, so every state that exists today must keep its exact encoding, which TestEncodingIsPinned
// checks. decode.go must read the fields in the order in which they are written here.

// MarshalBinary implements [encoding.BinaryMarshaler]. It never fails.
func (l *Ledger) MarshalBinary() ([]byte, error) {
	return l.AppendBinary(make([]byte, 0, l.likelySize()))
}

// likelySize estimates the size of the encoding, so that the buffer rarely has to grow.
func (l *Ledger) likelySize() int {
	const (
		head   = 64
		perRun = 6
	)
	return head + perRun*l.runs.count
}

// AppendBinary implements [encoding.BinaryAppender]. It never fails. Equal
// states have equal encodings.
func (l *Ledger) AppendBinary(data []byte) ([]byte, error) {
	start := len(data)
	version := l.encodingVersion()
	e := encoder{data: append(data, version), flagBits: countFlagBits(version)}
	e.writeUint(uint64(l.cursor))
	if version >= versionMissed {
		e.writeUint(uint64(l.missed))
	}
	if version == versionRows {
		e.writeRows(&l.rows)
	}
	e.writeUint(uint64(l.runs.count))
	for run := range l.runs.all() {
		e.writeRun(run)
	}
	return binary.LittleEndian.AppendUint32(e.data, crc32.Checksum(e.data[start:], castagnoli)), nil
}

type encoder struct {
	data     []byte
	flagBits int // the number of flag bits in the first number of each run

	// Each run is written relative to the runs before it.
	previousEnd int64 // the last sequence of the previous run
	previousDue int64 // the most recently written due time
	leases      recentLeases
	strings     stringTable
}

// writeRows writes the summary of the events that are parked outside the ledger; see [Rows].
func (e *encoder) writeRows(r *Rows) {
	for _, v := range [...]int64{r.Set, r.Stamp, r.Count, r.Failed, r.PutOff, r.Floor, r.Due} {
		e.writeUint(uint64(v))
	}
	e.writeUint(packFlag(uint64(r.Unranked), r.InOrder))
}

// writeRun writes the run's head (attempt and flags), followed by the fields that the flags announce.
func (e *encoder) writeRun(run *Run) {
	flags := e.chooseFlags(run)
	e.writeUint(uint64(run.Attempt)<<e.flagBits | flags)
	if flags&flagGap != 0 {
		gap := run.From - e.previousEnd - 1
		e.writeUint(uint64(gap) - 1) // flagGap implies a gap of at least 1
	}
	if flags&flagLong != 0 {
		e.writeUint(uint64(run.len()) - 2) // flagLong implies a length of at least 2
	}
	if flags&flagReason != 0 {
		e.writeString(run.Reason)
	}
	if flags&flagStrikes != 0 {
		e.writeUint(packFlag(uint64(run.Strikes), run.Alone))
	}
	switch {
	case run.State == Leased && flags&flagSameLease == 0:
		e.writeLease(leaseOf(run))
	case run.State != Leased && flags&flagDueAtOnce == 0:
		e.writeDelta(e.previousDue, run.At)
		e.previousDue = run.At
	}
	e.previousEnd = run.To
}

func (e *encoder) chooseFlags(run *Run) (flags uint64) {
	if run.From > e.previousEnd+1 {
		flags |= flagGap
	}
	if run.To > run.From {
		flags |= flagLong
	}
	if run.Reason != "" {
		flags |= flagReason
	}
	if run.Strikes > 0 {
		flags |= flagStrikes
	}
	if run.State == Leased {
		flags |= flagLeased
		if e.leases.isLastUsed(leaseOf(run)) {
			flags |= flagSameLease
		}
	} else if run.At == dueAtOnce {
		flags |= flagDueAtOnce
	}
	return flags
}

func leaseOf(run *Run) lease { return lease{claim: run.Claim, expires: run.At, consumer: run.Consumer} }

// writeLease writes a back reference if the lease was written recently, and otherwise the complete lease.
func (e *encoder) writeLease(l lease) {
	e.leases.use(l)
	distance, found := e.leases.findDistance(l)
	if found {
		e.writeUint(uint64(distance))
		return
	}
	e.writeUint(newLeaseMark)
	e.data = binary.LittleEndian.AppendUint64(e.data, l.claim)
	e.writeDelta(e.leases.newestExpiry(), l.expires)
	e.writeString(l.consumer)
	e.leases.add(l)
}

// writeString writes a string's index in the table, followed by its length and bytes if this is its first use.
func (e *encoder) writeString(s string) {
	number, found := e.strings.findNumber(s)
	if found {
		e.writeUint(uint64(number))
		return
	}
	e.writeUint(uint64(e.strings.add(s)))
	e.writeUint(uint64(len(s)))
	e.data = append(e.data, s...)
}

func (e *encoder) writeDelta(from, to int64) { e.writeUint(zigzag(to - from)) }

func (e *encoder) writeUint(v uint64) { e.data = binary.AppendUvarint(e.data, v) }
