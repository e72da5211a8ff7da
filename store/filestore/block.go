package filestore

import (
	"bytes"
	"encoding/binary"
	"time"

	"github.com/rheo-go/rheo"
	"go.etcd.io/bbolt"
)

// The log of a partition is a bucket of blocks. A block has the events that one commit has added to the partition, or some of
// them. Its key is the sequence of its last event. All numbers are uvarints unless the list says something else.
//
//	version   1 byte
//	count     the number of events
//	newest    the latest timestamp of these events, 8 bytes, little endian
//	heads     their length, and then for each event:
//	            length of the head, length of the payload,
//	            head: timestamp (8 bytes), ID, key, type, metadata (how many, then each name and value);
//	            each string has its length before it
//	payloads  one after the other
//
// An erased event has no payload, and its head has only the timestamp, the ID and the type. The key of a block never changes. So after
// a trim, the first block may still have some of the removed events.
//
// Because the heads lie together, one string can hold all of them, and an event needs no allocation of its own.
const (
	blockVersion   = 1
	maxBlockEvents = 256
	sequenceSize   = 8
	timeSize       = 8
)

// chooseBlockSize returns the size of the blocks for a commit that adds so many bytes to a partition. bbolt puts at least two
// values into a page, and each commit writes the last page again. So two blocks should fill a page, or a group of pages. And the
// more a commit adds, the larger the blocks can be: the page that is written again then matters less.
func chooseBlockSize(added int) int {
	const (
		page     = 4 << 10
		maxPages = 16
		overhead = 64 // of the page, the key and the block, for each of the two
	)
	pages := min(maxPages, max(1, added/(8*page)))
	return pages*page/2 - overhead
}

// block is an encoded block with the right checksum.
type block struct {
	first, last int64 // sequences
	newest      int64 // timestamp in microseconds
	heads       []byte
	payloads    []byte
}

// parseBlock reads a block whose key ends with the sequence of its last event.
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

// offset is a place between two events: in their heads and in their payloads.
type offset struct{ head, payload int }

// findOffset returns where the event number n begins, counted from 0.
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

// sliceEvents returns the bytes of the events from first to last, which the block must have.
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

// decodeEvents fills in the events from first to last, which the block must have. Place returns the memory of each event. The
// events share no memory with the block.
func (b *block) decodeEvents(first, last int64, stream string, partition int, place func(sequence int64) *rheo.Event) error {
	piece, err := b.sliceEvents(first, last)
	if err != nil {
		return err
	}
	r := eventReader{heads: string(piece.heads), payloads: bytes.Clone(piece.payloads)}
	for sequence := first; sequence <= last; sequence++ {
		e := place(sequence)
		*e = rheo.Event{Stream: stream, Partition: partition, Sequence: sequence}
		r.readEvent(e)
	}
	if r.bad || r.heads != "" || len(r.payloads) > 0 {
		return errMalformed
	}
	return nil
}

// appendIDs appends a copy of the ID of each event.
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

// eraseEvents returns the events of the block without the content of those that isErased selects, and how many these are. Events that have
// no content do not count.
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

// eventReader reads events. Their strings are parts of the string that holds all heads.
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

// readKey returns the key of the next event, and skips everything else.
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

// encodedEvents has events in the form that blocks need. They are not split into blocks yet.
type encodedEvents struct {
	heads, payloads []byte
	ends            []offset // where each event ends
	times           []int64
}

// add encodes an event. It uses the memory of buffer, and returns it for the next event.
func (p *encodedEvents) add(e *rheo.Event, buffer []byte) []byte {
	p.payloads = append(p.payloads, e.Payload...)
	return p.addHead(e, buffer)
}

// addHead is like add, for an event whose payload is at the end of the payloads already.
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

// sliceEvents returns the bytes of the events from..to-1.
func (p *encodedEvents) sliceEvents(from, to int) blockPiece {
	start := offset{}
	if from > 0 {
		start = p.ends[from-1]
	}
	end := p.ends[to-1]
	return blockPiece{p.heads[start.head:end.head], p.payloads[start.payload:end.payload]}
}

// blockPiece has the bytes of neighbouring events.
type blockPiece struct{ heads, payloads []byte }

func (p *blockPiece) len() int { return len(p.heads) + len(p.payloads) }

// blockWriter writes the events of one commit to the log of a partition, block by block.
type blockWriter struct {
	bucket   *bbolt.Bucket
	name     []byte // of the bucket
	limit    int    // the size of a block in bytes
	memory   *arena
	sequence int64 // of the last event

	// The next block:
	count  int
	size   int
	newest int64
	pieces []blockPiece
}

func (w *blockWriter) write(events *encodedEvents) error {
	// the events that can join the next block together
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

// hasRoom reports whether n events of this size together can join the next block.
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

// finishBlock writes the block, if it has events, and begins the next one.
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

// arena is memory for the blocks of one commit. The next commit uses it again.
type arena struct{ free, all []byte }

// maxArena is the size of the memory that is kept between commits.
const maxArena = 1 << 20

// allocate returns an empty slice with room for n bytes.
func (a *arena) allocate(n int) []byte {
	if n > len(a.free) {
		a.all = make([]byte, max(n, min(2*len(a.all), maxArena), maxArena/16))
		a.free = a.all
	}
	b := a.free[:0:n]
	a.free = a.free[n:]
	return b
}

// reset makes all memory free again.
func (a *arena) reset() {
	if len(a.all) > maxArena {
		a.all = nil
	}
	a.free = a.all
}
