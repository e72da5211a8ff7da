package ledger

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

// This file decodes the format described in format.go. Stored bytes may have been damaged or edited, so the decoder
// checks every number against its limit before allocating. It accepts only the canonical encoding, and rejects any
// value "in long form", meaning that the encoder would have written it more compactly.
//
// Every version that a release has written must stay readable. Change this file together with encode.go.
// TestEncodingRoundTrip compares the two, and FuzzDecode checks that the decoder never panics or accepts two encodings
// of the same state.

var (
	// ErrCorrupt is returned for data that is not a valid ledger encoding, and for a [Record] that no claim could
	// have produced.
	ErrCorrupt = errors.New("ledger: corrupt")

	// ErrVersion is returned for data in an encoding that this version of the
	// package does not know.
	ErrVersion = errors.New("ledger: unknown encoding version")
)

// UnmarshalBinary implements [encoding.BinaryUnmarshaler]. It accepts only what MarshalBinary produces; for
// anything else, it returns [ErrCorrupt] or [ErrVersion] and leaves the ledger unchanged. It does not retain data,
// and its allocations are proportional to the size of data.
func (l *Ledger) UnmarshalBinary(data []byte) error {
	body, err := checkEnvelope(data)
	if err != nil {
		return err
	}
	version := data[0]
	d := decoder{unread: body, flagBits: countFlagBits(version)}
	decoded := d.readLedger(version)
	if d.fault == "" && decoded.encodingVersion() != version {
		d.fail("a version that is not needed")
	}
	if d.fault != "" {
		return fmt.Errorf("%w: %s at byte %d of %d", ErrCorrupt, d.fault, len(data)-checksumSize-len(d.unread), len(data))
	}
	*l = decoded
	return nil
}

// checkEnvelope verifies the version and the checksum, and returns the bytes between them.
func checkEnvelope(data []byte) ([]byte, error) {
	if len(data) == 0 {
		return nil, fmt.Errorf("%w: no data", ErrCorrupt)
	}
	if data[0] < versionPlain || data[0] > versionRows {
		return nil, fmt.Errorf("%w: %d, and this release knows versions up to %d", ErrVersion, data[0], versionRows)
	}
	end := len(data) - checksumSize
	if end < 1 {
		return nil, fmt.Errorf("%w: only %d bytes", ErrCorrupt, len(data))
	}
	if crc32.Checksum(data[:end], castagnoli) != binary.LittleEndian.Uint32(data[end:]) {
		return nil, fmt.Errorf("%w: checksum mismatch", ErrCorrupt)
	}
	return data[1:end], nil
}

// A decoder reads a ledger. Instead of returning errors, its methods record the first fault and continue, and the
// caller discards the result.
type decoder struct {
	unread   []byte
	fault    string // empty while the data is valid
	flagBits int    // the number of flag bits in the first number of each run
	cursor   int64  // no run may extend beyond the cursor

	// Each run is stored relative to the runs before it.
	previousEnd int64 // the last sequence of the previous run
	previousDue int64 // the most recently read due time
	leases      recentLeases
	strings     stringTable
}

func (d *decoder) fail(what string) {
	if d.fault == "" {
		d.fault = what
	}
}

func (d *decoder) readLedger(version byte) Ledger {
	d.cursor = int64(d.readUint(math.MaxInt64))
	l := Ledger{cursor: d.cursor}
	if version >= versionMissed {
		l.missed = int64(d.readUint(uint64(d.cursor)))
	}
	if version == versionRows {
		l.rows = d.readRows()
	}
	count := d.readUint(uint64(len(d.unread))) // each run takes at least one byte
	l.runs.reserve(count)
	var previous, run Run
	for range count {
		d.readRun(&run)
		if previous.canMergeWith(&run) {
			d.fail("two runs that should be merged")
		}
		if d.fault != "" {
			break
		}
		l.runs.pushUnmerged(&run)
		previous = run
	}
	if len(d.unread) > 0 {
		d.fail("more data than runs")
	}
	return l
}

// readRows reads the summary of the events that are parked outside the ledger; see [Rows].
func (d *decoder) readRows() (r Rows) {
	for _, v := range [...]*int64{&r.Set, &r.Stamp, &r.Count, &r.Failed, &r.PutOff, &r.Floor, &r.Due} {
		*v = int64(d.readUint(math.MaxInt64))
	}
	unranked, inOrder := unpackFlag(d.readUint(math.MaxUint64))
	r.Unranked = int64(unranked)
	r.InOrder = inOrder
	hasRows := r.Set != 0 && r.Floor != 0
	fitsBelowCursor := r.Count <= d.cursor-r.Floor+1
	countsAddUp := r.Failed <= r.Count-r.PutOff // an event can't count as both Failed and PutOff
	if !hasRows || !fitsBelowCursor || !countsAddUp {
		d.fail("invalid rows")
	}
	return r
}

// readRun decodes the next run. Its first number, the head, contains the attempt and flags that say which optional
// fields follow.
func (d *decoder) readRun(run *Run) {
	allFlags := uint64(1)<<d.flagBits - 1
	head := d.readUint(highestAttempt<<d.flagBits | allFlags)
	flags := head & allFlags
	*run = Run{State: Available, Attempt: int(head >> d.flagBits)}
	if flags&flagLeased != 0 {
		run.State = Leased
	}
	d.readBounds(run, flags)
	if flags&flagReason != 0 {
		run.Reason = d.readString()
		if run.Reason == "" {
			d.fail("an empty reason")
		}
	}
	if flags&flagStrikes != 0 {
		d.readStrikes(run)
	}
	switch {
	case run.State == Leased:
		d.readLeasedRun(run, flags)
	case flags&flagDueAtOnce == 0:
		run.At = d.readDelta(d.previousDue)
		if run.At == dueAtOnce {
			d.fail("a time of 0 in long form")
		}
		d.previousDue = run.At
	}
}

func (d *decoder) readStrikes(run *Run) {
	strikes, isAlone := unpackFlag(d.readUint(packFlag(highestStrikes, true)))
	run.Strikes = int(strikes)
	run.Alone = isAlone
	isAloneWithoutLease := isAlone && run.State != Leased
	if strikes == 0 || isAloneWithoutLease {
		d.fail("invalid strikes")
	}
}

func (d *decoder) readBounds(run *Run, flags uint64) {
	room := uint64(d.cursor - d.previousEnd) // the number of sequences between the previous run and the cursor
	gap := uint64(0)
	length := uint64(1)
	if flags&flagGap != 0 {
		gap = 1 + d.readUint(math.MaxInt64)
	}
	if flags&flagLong != 0 {
		length = 2 + d.readUint(math.MaxInt64)
	}
	if gap > room || length > room-gap {
		d.fail("a run beyond the cursor")
		return
	}
	run.From = d.previousEnd + int64(gap) + 1
	run.To = run.From + int64(length) - 1
	d.previousEnd = run.To
}

func (d *decoder) readLeasedRun(run *Run, flags uint64) {
	if run.Attempt == 0 {
		d.fail("a lease without an attempt")
	}
	if flags&flagSameLease == 0 {
		d.leases.use(d.readLease())
	} else if d.leases.added == 0 {
		d.fail("a lease like the one before the first")
	}
	run.Claim = d.leases.lastUsed.claim
	run.At = d.leases.lastUsed.expires
	run.Consumer = d.leases.lastUsed.consumer
}

// readLease reads either a back reference to a recent lease or a complete new lease.
func (d *decoder) readLease() lease {
	distance := int(d.readUint(uint64(d.leases.maxDistance())))
	if distance == newLeaseMark {
		return d.readNewLease()
	}
	l := *d.leases.atDistance(distance)
	if d.leases.isLastUsed(l) {
		d.fail("the same lease in long form")
	}
	return l
}

func (d *decoder) readNewLease() lease {
	const claimSize = 8
	var l lease
	claim := d.readBytes(claimSize)
	if len(claim) == claimSize {
		l.claim = binary.LittleEndian.Uint64(claim)
	}
	l.expires = d.readDelta(d.leases.newestExpiry())
	l.consumer = d.readString()
	if _, found := d.leases.findDistance(l); found {
		d.fail("a known lease in long form")
	}
	d.leases.add(l)
	return l
}

// readString reads an index into the string table. If it is the first unused index, the string's length and bytes
// follow.
func (d *decoder) readString() string {
	known := len(d.strings.list)
	number := int(d.readUint(uint64(known) + 1))
	switch {
	case number == 0:
		return ""
	case number <= known:
		return d.strings.list[number-1]
	}
	length := d.readUint(uint64(len(d.unread)))
	s := string(d.readBytes(length))
	if _, found := d.strings.findNumber(s); found {
		d.fail("a known string in long form")
	} else {
		d.strings.add(s)
	}
	return s
}

func (d *decoder) readBytes(n uint64) []byte {
	if n > uint64(len(d.unread)) {
		d.fail("data that ends too soon")
		return nil
	}
	b := d.unread[:n]
	d.unread = d.unread[n:]
	return b
}

func (d *decoder) readDelta(from int64) int64 {
	return from + unzigzag(d.readUint(math.MaxUint64))
}

// readUint reads a uvarint, which must be in its shortest form and no greater than limit.
func (d *decoder) readUint(limit uint64) uint64 {
	const continues = 0x80 // the uvarint continuation bit
	hasOneByte := len(d.unread) > 0 && d.unread[0] < continues
	if hasOneByte && uint64(d.unread[0]) <= limit { // this fast path saves 10% in BenchmarkDecode
		v := d.unread[0]
		d.unread = d.unread[1:]
		return uint64(v)
	}
	v, n := binary.Uvarint(d.unread)
	switch {
	case n <= 0:
		d.fail("a number that does not end")
	case n > 1 && d.unread[n-1] == 0:
		d.fail("a number in long form")
	case v > limit:
		d.fail("a number out of range")
	default:
		d.unread = d.unread[n:]
		return v
	}
	return 0
}
