package filestore

import (
	"bytes"
	"encoding/binary"
	"time"

	"github.com/rheo-go/rheo"
	"go.etcd.io/bbolt"
)

// A partition's log is a bucket of blocks. A block holds consecutive events from one commit, and its key is the
// sequence number of its last event. In this layout, numbers are uvarints unless noted otherwise:
//
//	version   1 byte
//	count     the number of events
//	newest    the latest timestamp of these events, 8 bytes, little endian
//	heads     their total length, and then for each event:
//	            length of the head, length of the payload,
//	            head: timestamp (8 bytes), ID, key, type, metadata (a count, then each name and value);
//	            strings are prefixed with their length
//	payloads  concatenated
//
// An erased event has no payload, and its head retains only the timestamp, ID and type. Trim deletes only whole blocks,
// so the first block may still contain trimmed events.
//
// The heads are stored together so that a reader can copy them into one string and slice it, instead of allocating for
// each event.
const (
	blockVersion   = 1
	maxBlockEvents = 256
	sequenceSize   = 8
	timeSize       = 8
)

// chooseBlockSize returns the block size for a commit that adds the given number of bytes to a partition. bbolt puts at
// least two values in a page, so we size blocks so that two of them fill a whole number of pages. Every commit rewrites
// the last page, which is why small commits get small blocks, while a large commit can afford large ones.
func chooseBlockSize(added int) int {
	const (
		page     = 4 << 10
		maxPages = 16
		overhead = 64 // bytes per block for the page header, the key and the block header
	)
	pages := min(maxPages, max(1, added/(8*page)))
	return pages*page/2 - overhead
}

// block is a block whose checksum has been verified, but whose events are still encoded.
type block struct {
	first, last int64 // sequence numbers
	newest      int64 // the latest timestamp, in Unix microseconds
	heads       []byte
	payloads    []byte
}

// parseBlock verifies a block and decodes its header. The key must end with the sequence number of the block's last
// event.
func parseBlock(bucket, key, checksummed []byte) (block, error) {
	if len(key) < sequenceSize {
		return block{}, errMalformed
	}
	value, err := verifyChecksum(bucket, key, checksummed)
	if err != nil {
		return block{}, err
	}
	f := fields{b: value}
	if version := f.readBytes(1); !f.bad && version[0] != blockVersion {
		return block{}, errNewer
	}
	b := block{last: int64(binary.BigEndian.Uint64(key[len(key)-sequenceSize:]))}
	count := f.readUint()
	newest := f.readBytes(timeSize)
	if !f.bad {
		b.newest = int64(binary.LittleEndian.Uint64(newest))
	}
	b.heads = f.readBytes(f.readUint())
	b.payloads = f.b
	b.first = b.last - int64(count) + 1
	if f.bad || count == 0 || count > maxBlockEvents || b.first < 1 {
		return block{}, errMalformed
	}
	return b, nil
}

// offset is where an event starts, as byte offsets into the heads and the payloads.
type offset struct{ head, payload int }

// findOffset returns where the block's nth event starts, counting from 0.
func (b *block) findOffset(n int64) (at offset, err error) {
	f := fields{b: b.heads}
	for range n {
		head := f.readUint()
		payload := f.readUint()
		f.readBytes(head)
		at.payload += int(payload)
	}
	at.head = len(b.heads) - len(f.b)
	if f.bad || at.payload > len(b.payloads) {
		return offset{}, errMalformed
	}
	return at, nil
}

func (b *block) sliceEvents(first, last int64) (blockPiece, error) {
	from := offset{}
	to := offset{len(b.heads), len(b.payloads)}
	var err error
	if first > b.first {
		if from, err = b.findOffset(first - b.first); err != nil {
			return blockPiece{}, err
		}
	}
	if last < b.last {
		if to, err = b.findOffset(last - b.first + 1); err != nil {
			return blockPiece{}, err
		}
	}
	return blockPiece{b.heads[from.head:to.head], b.payloads[from.payload:to.payload]}, nil
}

// decodeEvents decodes the events from first to last, which must all be in the block. It calls target to get the
// destination for each event. The events share no memory with the block, so they outlive the transaction.
func (b *block) decodeEvents(first, last int64, stream string, partition int, target func(sequence int64) *rheo.Event) error {
	piece, err := b.sliceEvents(first, last)
	if err != nil {
		return err
	}
	r := eventReader{heads: string(piece.heads), payloads: bytes.Clone(piece.payloads)}
	for sequence := first; sequence <= last; sequence++ {
		e := target(sequence)
		*e = rheo.Event{Stream: stream, Partition: partition, Sequence: sequence}
		r.readEvent(e)
	}
	if r.bad || r.heads != "" || len(r.payloads) > 0 {
		return errMalformed
	}
	return nil
}

func (b *block) appendIDs(ids [][]byte) ([][]byte, error) {
	f := fields{b: b.heads}
	for range b.last - b.first + 1 {
		length := f.readUint()
		f.readUint() // length of the payload
		head := fields{b: f.readBytes(length)}
		head.readBytes(timeSize)
		ids = append(ids, bytes.Clone(head.readBytes(head.readUint())))
		f.bad = f.bad || head.bad
	}
	return ids, f.checkEnd()
}

// eraseEvents re-encodes all of the block's events, dropping the key, metadata and payload wherever isErased returns
// true. The count that it returns excludes events that had already been erased.
func (b *block) eraseEvents(isErased func(sequence int64) bool) (all blockPiece, erased int64, err error) {
	f := fields{b: b.heads}
	payloads := fields{b: b.payloads}
	for sequence := b.first; sequence <= b.last; sequence++ {
		headLength := f.readUint()
		payloadLength := f.readUint()
		head := f.readBytes(headLength)
		payload := payloads.readBytes(payloadLength)
		if len(payload) > 0 && isErased(sequence) {
			old := fields{b: head}
			head = bytes.Clone(old.readBytes(timeSize))
			id := old.string()
			old.string() // key
			head = appendString(appendString(appendString(head, id), ""), old.string())
			head = binary.AppendUvarint(head, 0) // metadata
			payload = nil
			f.bad = f.bad || old.bad
			erased++
		}
		all.heads = binary.AppendUvarint(all.heads, uint64(len(head)))
		all.heads = binary.AppendUvarint(all.heads, uint64(len(payload)))
		all.heads = append(all.heads, head...)
		all.payloads = append(all.payloads, payload...)
	}
	if payloads.checkEnd() != nil {
		return all, 0, errMalformed
	}
	return all, erased, f.checkEnd()
}

// eventReader decodes consecutive events. The strings in a decoded event are substrings of heads.
type eventReader struct {
	heads    string
	payloads []byte
	bad      bool
}

func (r *eventReader) readUint() uint64 {
	var v uint64
	for i := 0; i < len(r.heads) && i < binary.MaxVarintLen64; i++ {
		c := r.heads[i]
		v |= uint64(c&0x7f) << (7 * i)
		if c < 0x80 {
			r.heads = r.heads[i+1:]
			return v
		}
	}
	r.heads = ""
	r.bad = true
	return 0
}

func (r *eventReader) readString(length uint64) string {
	if length > uint64(len(r.heads)) {
		r.heads = ""
		r.bad = true
		return ""
	}
	s := r.heads[:length]
	r.heads = r.heads[length:]
	return s
}

func (r *eventReader) readEvent(e *rheo.Event) {
	r.readUint() // length of the head
	payload := r.readUint()
	if payload > uint64(len(r.payloads)) {
		r.bad = true
		payload = 0
	}
	if payload > 0 {
		e.Payload = r.payloads[:payload:payload]
		r.payloads = r.payloads[payload:]
	}
	e.Timestamp = timeOf(r.readTime())
	e.ID = r.readString(r.readUint())
	e.Key = r.readString(r.readUint())
	e.Type = r.readString(r.readUint())
	if n := r.readUint(); n > 0 && n <= uint64(len(r.heads)) {
		e.Metadata = make(map[string]string, n)
		for range n {
			name := r.readString(r.readUint())
			e.Metadata[name] = r.readString(r.readUint())
		}
	}
}

func (r *eventReader) readKey() string {
	size := r.readUint()
	r.readUint() // length of the payload
	head := eventReader{heads: r.readString(size)}
	head.readTime()
	head.readString(head.readUint()) // ID
	key := head.readString(head.readUint())
	r.bad = r.bad || head.bad
	return key
}

func (r *eventReader) readTime() int64 {
	s := r.readString(timeSize)
	if r.bad {
		return 0
	}
	var v uint64
	for i := range timeSize {
		v |= uint64(s[i]) << (8 * i)
	}
	return int64(v)
}

func timeOf(micros int64) time.Time { return time.UnixMicro(micros).UTC() }

// encodedEvents holds events that are encoded, but not yet split into blocks.
type encodedEvents struct {
	heads, payloads []byte
	ends            []offset // where each event ends
	times           []int64
}

// add encodes an event. buffer is scratch space, and is returned for reuse with the next event.
func (p *encodedEvents) add(e *rheo.Event, buffer []byte) []byte {
	p.payloads = append(p.payloads, e.Payload...)
	return p.addHead(e, buffer)
}

func (p *encodedEvents) addHead(e *rheo.Event, buffer []byte) []byte {
	head := binary.LittleEndian.AppendUint64(buffer[:0], uint64(e.Timestamp.UnixMicro()))
	head = appendString(head, e.ID)
	head = appendString(head, e.Key)
	head = appendString(head, e.Type)
	head = binary.AppendUvarint(head, uint64(len(e.Metadata)))
	for name, value := range e.Metadata {
		head = appendString(appendString(head, name), value)
	}
	p.heads = binary.AppendUvarint(p.heads, uint64(len(head)))
	p.heads = binary.AppendUvarint(p.heads, uint64(len(e.Payload)))
	p.heads = append(p.heads, head...)
	p.ends = append(p.ends, offset{len(p.heads), len(p.payloads)})
	p.times = append(p.times, e.Timestamp.UnixMicro())
	return head
}

func (p *encodedEvents) len() int { return len(p.heads) + len(p.payloads) }

// sliceEvents returns the encoded events with indexes in [from, to).
func (p *encodedEvents) sliceEvents(from, to int) blockPiece {
	start := offset{}
	if from > 0 {
		start = p.ends[from-1]
	}
	end := p.ends[to-1]
	return blockPiece{p.heads[start.head:end.head], p.payloads[start.payload:end.payload]}
}

type blockPiece struct{ heads, payloads []byte }

func (p *blockPiece) len() int { return len(p.heads) + len(p.payloads) }

// blockWriter splits one commit's events into blocks, and writes them to a partition's log.
type blockWriter struct {
	bucket   *bbolt.Bucket
	name     []byte // for the checksum, which covers the bucket's name
	limit    int    // the maximum block size, in bytes
	memory   *arena
	sequence int64 // the sequence number of the last event added

	// The block being built:
	count  int
	size   int
	newest int64
	pieces []blockPiece
}

func (w *blockWriter) write(events *encodedEvents) error {
	// from is the first event that has not been added to a block yet, and size counts the bytes from there up to i.
	from := 0
	size := 0
	for i := range events.ends {
		event := events.sliceEvents(i, i+1)
		if !w.hasRoom(i-from+1, size+event.len()) {
			w.addEvents(events, from, i)
			if err := w.finishBlock(); err != nil {
				return err
			}
			from = i
			size = 0
		}
		size += event.len()
	}
	w.addEvents(events, from, len(events.ends))
	return nil
}

// hasRoom reports whether n more events, totalling size bytes, fit in the current block. A block's first event always
// fits, however large it is.
func (w *blockWriter) hasRoom(n, size int) bool {
	return w.count+n == 1 || w.count+n <= maxBlockEvents && w.size+size <= w.limit
}

func (w *blockWriter) addEvents(events *encodedEvents, from, to int) {
	if from == to {
		return
	}
	piece := events.sliceEvents(from, to)
	w.pieces = append(w.pieces, piece)
	w.size += piece.len()
	for _, t := range events.times[from:to] {
		if w.count == 0 || t > w.newest {
			w.newest = t
		}
		w.count++
	}
	w.sequence += int64(to - from)
}

func (w *blockWriter) finishBlock() error {
	if w.count == 0 {
		return nil
	}
	key := sequenceKey(w.sequence)
	return w.bucket.Put(key, w.encodeBlock(key))
}

func (w *blockWriter) encodeBlock(key []byte) []byte {
	const overhead = 1 + 2 + timeSize + 5 + checksumSize
	v := append(w.memory.allocate(overhead+w.size), blockVersion)
	v = binary.AppendUvarint(v, uint64(w.count))
	v = binary.LittleEndian.AppendUint64(v, uint64(w.newest))
	heads := 0
	for i := range w.pieces {
		heads += len(w.pieces[i].heads)
	}
	v = binary.AppendUvarint(v, uint64(heads))
	for i := range w.pieces {
		v = append(v, w.pieces[i].heads...)
	}
	for i := range w.pieces {
		v = append(v, w.pieces[i].payloads...)
	}
	w.count = 0
	w.size = 0
	w.pieces = w.pieces[:0]
	return appendChecksum(w.name, key, v)
}

func sequenceKey(sequence int64) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 0, sequenceSize), uint64(sequence))
}

// arena provides the memory for one commit's blocks. The next commit reuses that memory.
type arena struct{ free, all []byte }

// maxArena is the most memory that an arena retains between commits.
const maxArena = 1 << 20

func (a *arena) allocate(n int) []byte {
	if n > len(a.free) {
		a.all = make([]byte, max(n, min(2*len(a.all), maxArena), maxArena/16))
		a.free = a.all
	}
	b := a.free[:0:n]
	a.free = a.free[n:]
	return b
}

func (a *arena) reset() {
	if len(a.all) > maxArena {
		a.all = nil
	}
	a.free = a.all
}
