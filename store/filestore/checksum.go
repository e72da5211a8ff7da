package filestore

import (
	"encoding/binary"
	"hash/crc32"
)

// Every value in the database ends with a CRC-32C checksum. It covers the bucket's name and the key as well as the
// value, so that a damaged page cannot pass off one entry as another.
const checksumSize = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func computeChecksum(bucket, key, value []byte) uint32 {
	sum := crc32.Update(0, castagnoli, bucket)
	sum = crc32.Update(sum, castagnoli, key)
	return crc32.Update(sum, castagnoli, value)
}

func appendChecksum(bucket, key, value []byte) []byte {
	return binary.LittleEndian.AppendUint32(value, computeChecksum(bucket, key, value))
}

func verifyChecksum(bucket, key, checksummed []byte) ([]byte, error) {
	end := len(checksummed) - checksumSize
	if end < 0 {
		return nil, errChecksum
	}
	value := checksummed[:end:end]
	if computeChecksum(bucket, key, value) != binary.LittleEndian.Uint32(checksummed[end:]) {
		return nil, errChecksum
	}
	return value, nil
}

// fields decodes consecutive varints and length-prefixed strings. After an error every read returns zero, so callers
// only need to check bad, or call checkEnd, once at the end.
type fields struct {
	b   []byte
	bad bool
}

func (f *fields) readUint() uint64 {
	v, n := binary.Uvarint(f.b)
	if n <= 0 {
		f.b = nil
		f.bad = true
		return 0
	}
	f.b = f.b[n:]
	return v
}

func (f *fields) readInt() int64 {
	v := f.readUint()
	return int64(v>>1) ^ -int64(v&1)
}

func (f *fields) readBytes(n uint64) []byte {
	if n > uint64(len(f.b)) {
		f.b = nil
		f.bad = true
		return nil
	}
	b := f.b[:n:n]
	f.b = f.b[n:]
	return b
}

func (f *fields) string() string { return string(f.readBytes(f.readUint())) }

func (f *fields) checkEnd() error {
	if f.bad || len(f.b) > 0 {
		return errMalformed
	}
	return nil
}

func appendString(b []byte, s string) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}
