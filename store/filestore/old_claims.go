package filestore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
)

// Earlier releases have no lease log. They write the claims of fetches to two files in alternation, the claims log. If such a process was
// killed, the files have claims that the database lacks. The store applies them when it opens the directory, and removes the files.

// A file begins with a header: magic, version, ID of the store, generation, number of the database's last commit, and the CRC-32C of
// all this. All numbers are little endian.
const (
	claimsMagic = "RHEOCLMS"
	// claimsVersion is the version of the files. In version 1, the spans of a claim have no strikes. Before version 3, a claim does not say
	// where the cursor was, because it always got the new events up to its last one. Before version 4, no event waits behind others.
	claimsVersion = 4
	claimsHeader  = 8 + 4 + len(storeID{}) + 8 + 8 + 4
)

func claimsPaths(dir string) []string {
	return []string{filepath.Join(dir, "claims-0.log"), filepath.Join(dir, "claims-1.log")}
}

// removeOldClaims removes the claims log. The database must have all its claims.
func removeOldClaims(dir string) error {
	for _, path := range claimsPaths(dir) {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return ioError("remove", path, err)
		}
	}
	return nil
}

// claim is a record of the log: the events of one partition that a fetch has claimed. It says in which state they are afterwards,
// and not what has changed. So it also fits a ledger that lacks some earlier changes.
type claim struct {
	group     uint32
	partition int
	version   uint64 // of the ledger, after the claim
	ledger.Record
}

// A record begins with its length and its CRC-32C, 4 bytes each, little endian. The claim follows.
const (
	recordHead = 8
	maxRecord  = 64 << 20 // a record that says to be longer is damaged
)

// nextRecord returns the first record of b and the bytes after it. It returns false if b does not begin with a complete record.
func nextRecord(b []byte) (body, rest []byte, ok bool) {
	if len(b) < recordHead {
		return nil, nil, false
	}
	n := binary.LittleEndian.Uint32(b)
	sum := binary.LittleEndian.Uint32(b[4:])
	b = b[recordHead:]
	if n == 0 || n > maxRecord || uint64(n) > uint64(len(b)) || crc32.Checksum(b[:n], castagnoli) != sum {
		return nil, nil, false
	}
	return b[:n], b[n:], true
}

// decodeClaim reads a claim from a file of this version.
func decodeClaim(body []byte, version uint32) (claim, error) {
	f := fields{b: body}
	c := claim{group: uint32(f.readUint()), partition: int(f.readUint()), version: f.readUint()}
	id := f.readBytes(8)
	if !f.bad {
		c.Claim = binary.LittleEndian.Uint64(id)
	}
	c.Expires = f.readInt()
	c.Consumer = f.string()
	if version >= 3 {
		c.Before = int64(f.readUint())
		c.After = c.Before + int64(f.readUint())
		c.Missed = int64(f.readUint())
	}
	for range f.readUint() {
		s := ledger.Span{From: int64(f.readUint())}
		s.To = s.From + int64(f.readUint())
		s.Attempt = int(f.readUint())
		s.Reason = f.string()
		if version > 1 {
			strikes := f.readUint()
			s.Strikes = int(strikes >> 1)
			s.Alone = strikes&1 != 0
		}
		if f.bad {
			break
		}
		c.Spans = append(c.Spans, s)
		if version < 3 {
			c.Before = s.From - 1
			c.After = s.To
		}
	}
	if version >= 4 {
		for range f.readUint() {
			r := ledger.Range{From: int64(f.readUint())}
			r.To = r.From + int64(f.readUint())
			if f.bad {
				break
			}
			c.Behind = append(c.Behind, r)
		}
	}
	return c, f.checkEnd()
}

// recoveredLog is one file of the claims log.
type recoveredLog struct {
	version    uint32
	generation uint64 // goes up when the log continues in the other file
	records    []byte
}

// applyOldClaims applies the claims that the ledgers in the database lack. It begins with the older file.
func (r *recovery) applyOldClaims() error {
	var logs []recoveredLog
	for _, path := range claimsPaths(r.path) {
		l, err := r.readClaimsFile(path)
		if err != nil {
			return err
		}
		logs = append(logs, l)
	}
	slices.SortFunc(logs, func(a, b recoveredLog) int { return cmp.Compare(a.generation, b.generation) })
	lost := make(map[*progress]bool)
	for _, l := range logs {
		for rest := l.records; ; {
			body, after, complete := nextRecord(rest)
			if !complete || !r.applyClaim(body, l.version, lost) {
				break // a power loss can damage the file anywhere
			}
			rest = after
		}
	}
	return nil
}

// applyClaim applies a record, or returns false if the record makes no sense. If a claim does not fit the ledger, a power loss
// has removed an earlier one. Then lost gets the progress, and all its later claims are ignored, too.
func (r *recovery) applyClaim(body []byte, version uint32, lost map[*progress]bool) bool {
	c, err := decodeClaim(body, version)
	if err != nil {
		return false
	}
	if r.groupsByNumber[c.group] == nil {
		return true // it was deleted
	}
	all := r.groupsByNumber[c.group].progress
	if c.partition < 0 || c.partition >= len(all) {
		return false
	}
	pr := all[c.partition]
	state := pr.current.Load() // nobody else uses it yet
	if c.version <= uint64(state.version) || lost[pr] {
		return true
	}
	if state.ledger.Restore(c.Record) != nil {
		lost[pr] = true
		return true
	}
	state.version = int64(c.version)
	r.uncommitted[pr] = true
	return true
}

// readClaimsFile returns nothing if the header is damaged: the file is not synced, so a power loss can do that.
func (r *recovery) readClaimsFile(path string) (recoveredLog, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return recoveredLog{}, nil
	}
	if err != nil {
		return recoveredLog{}, fmt.Errorf("%w: cannot open the store: %w", rheo.ErrUnavailable, err)
	}
	if len(b) < claimsHeader || string(b[:len(claimsMagic)]) != claimsMagic {
		return recoveredLog{}, nil
	}
	f := fields{b: b[len(claimsMagic):]}
	version := binary.LittleEndian.Uint32(f.readBytes(4))
	id := storeID(f.readBytes(uint64(len(storeID{}))))
	generation := binary.LittleEndian.Uint64(f.readBytes(8))
	last := binary.LittleEndian.Uint64(f.readBytes(8))
	if binary.LittleEndian.Uint32(f.readBytes(4)) != crc32.Checksum(b[:claimsHeader-4], castagnoli) {
		return recoveredLog{}, nil
	}
	if version > claimsVersion {
		return recoveredLog{}, newerFormatError(path, int(version), claimsVersion)
	}
	if id != r.id || last > uint64(r.lastTx) {
		return recoveredLog{}, fmt.Errorf("%w: %s does not belong to %s, which is from another store or older; "+
			"if you have restored it from a backup, delete %s: some events may then be delivered once more",
			rheo.ErrRefused, path, r.db.path, filepath.Base(path))
	}
	return recoveredLog{version: version, generation: generation, records: f.b}, nil
}
