package filestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"os"

	"github.com/rheo-go/rheo"
)

// bbolt trusts the structure of its file, so we check that structure before letting bbolt open it. Our own values are
// protected by checksums instead.
//
// A bbolt file starts with two meta pages, which are written alternately. The newer one describes the database, but if
// it is damaged, bbolt silently falls back to the older one and loses the last commit. We therefore insist that both
// are intact. A power loss cannot tear a meta page, because the part in use fits in one disk sector.
const (
	metaMagic    = 0xED0CDAED
	metaVersion  = 2
	metaOffset   = 16 // within the page
	metaSize     = 64
	metaChecksum = 56 // offset of the checksum, which covers everything before it
	minPageSize  = 1 << 10
	maxPageSize  = 1 << 24
)

type metaPage struct {
	pageSize int64
	root     int64  // the root page of the tree that lists all buckets
	freelist int64  // the page that lists the free pages
	pages    int64  // the number of pages, including free ones
	tx       uint64 // the commit's transaction ID
}

func checkPages(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fileError(path, "is missing")
	}
	if err != nil {
		return fmt.Errorf("%w: cannot open the store: %w", rheo.ErrUnavailable, err)
	}
	defer f.Close() //nolint:errcheck // the file was only read
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("%w: cannot open the store: %w", rheo.ErrUnavailable, err)
	}
	if info.Size() == 0 {
		return fileError(path, "is empty")
	}
	first, ok := readMetaPage(f, 0)
	if !ok {
		return fileError(path, "is damaged in its first meta page, or is not a database")
	}
	second, ok := readMetaPage(f, first.pageSize)
	if !ok || second.pageSize != first.pageSize || second.tx != first.tx+1 && first.tx != second.tx+1 {
		return fileError(path, "is damaged in its second meta page, and may lack its last commit")
	}
	if need := max(first.pages, second.pages) * first.pageSize; info.Size() < need {
		return fileError(path, "was truncated: it has %d bytes and needs %d", info.Size(), need)
	}
	newer := first
	if second.tx > first.tx {
		newer = second
	}
	if err := newer.checkTrees(f); err != nil {
		return fileError(path, "is damaged: %w", err)
	}
	return nil
}

func readMetaPage(f *os.File, offset int64) (metaPage, bool) {
	var b [metaSize]byte
	if _, err := f.ReadAt(b[:], offset+metaOffset); err != nil {
		return metaPage{}, false
	}
	sum := fnv.New64a()
	sum.Write(b[:metaChecksum])
	m := metaPage{
		pageSize: int64(binary.NativeEndian.Uint32(b[8:])),
		root:     int64(binary.NativeEndian.Uint64(b[16:])),
		freelist: int64(binary.NativeEndian.Uint64(b[32:])),
		pages:    int64(binary.NativeEndian.Uint64(b[40:])),
		tx:       binary.NativeEndian.Uint64(b[48:]),
	}
	return m, binary.NativeEndian.Uint32(b[0:]) == metaMagic &&
		binary.NativeEndian.Uint32(b[4:]) == metaVersion &&
		binary.NativeEndian.Uint64(b[metaChecksum:]) == sum.Sum64() &&
		m.pageSize >= minPageSize && m.pageSize <= maxPageSize && m.pages > 0
}

// bbolt stores each bucket as a tree of branch pages and leaf pages. A damaged branch page can hide keys from a lookup,
// or point back to itself and make bbolt loop until it runs out of memory. treeCheck therefore reads every branch page,
// about 1% of the file. It checks that each page's keys are sorted and within the bounds set by its parent, and that no
// page is reached twice.
const (
	branchPage     = 1 // page kinds
	leafPage       = 2
	pageHead       = 16
	pageElement    = 16
	bucketElement  = 1 // flags a leaf element as a bucket
	bucketHeadSize = 16
	maxTreeDepth   = 32
)

var errTree = errors.New("its pages refer to wrong pages")

type treeCheck struct {
	file     io.ReaderAt
	pageSize int64
	pages    int64
	seen     []uint64 // a bitmap of the pages visited
}

func (m *metaPage) checkTrees(file io.ReaderAt) error {
	c := treeCheck{file: file, pageSize: m.pageSize, pages: m.pages, seen: make([]uint64, m.pages/64+1)}
	leaves, err := c.checkTree(m.root)
	if err != nil {
		return err
	}
	for _, number := range leaves {
		page, err := c.readPage(number, leafPage)
		if err != nil {
			return err
		}
		for i := range page.count {
			root, err := page.findBucketRoot(i)
			if err != nil {
				return err
			}
			if root == 0 { // not a bucket, or a small one that is stored inline in the leaf
				continue
			}
			if _, err := c.checkTree(root); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkTree checks one bucket's tree, and returns the page numbers of its leaves. Since all leaves are at the same
// depth, it finds that depth by following the leftmost path.
func (c *treeCheck) checkTree(root int64) (leaves []int64, err error) {
	depth := 0
	for number := root; ; depth++ {
		page, err := c.readPage(number, branchPage|leafPage)
		if err != nil {
			return nil, err
		}
		if page.kind == leafPage {
			break
		}
		if depth == maxTreeDepth || page.count == 0 {
			return nil, errTree
		}
		if _, number, err = page.readBranch(0); err != nil {
			return nil, err
		}
	}
	err = c.checkSubtree(root, depth, nil, nil, &leaves)
	return leaves, err
}

// checkSubtree checks a page that is depth levels above the leaves, and the branch pages below it. Their keys must be
// in [lower, upper), where nil means unbounded.
func (c *treeCheck) checkSubtree(number int64, depth int, lower, upper []byte, leaves *[]int64) error {
	if number < 2 || number >= c.pages || c.seen[number/64]&(1<<(number%64)) != 0 {
		return errTree
	}
	c.seen[number/64] |= 1 << (number % 64)
	if depth == 0 {
		*leaves = append(*leaves, number)
		return nil
	}
	page, err := c.readPage(number, branchPage)
	if err != nil {
		return err
	}
	key, child, err := page.readBranch(0)
	if err != nil {
		return err
	}
	if bytes.Compare(key, lower) < 0 {
		return errTree
	}
	for i := range page.count {
		next := upper
		nextChild := int64(0)
		if i+1 < page.count {
			if next, nextChild, err = page.readBranch(i + 1); err != nil {
				return err
			}
		}
		if next != nil && bytes.Compare(key, next) >= 0 {
			return errTree
		}
		if err := c.checkSubtree(child, depth-1, key, next, leaves); err != nil {
			return err
		}
		key = next
		child = nextChild
	}
	return nil
}

type treePage struct {
	b     []byte
	kind  uint16
	count int
}

// readPage reads a page, whose kind must be in the bit mask kinds.
func (c *treeCheck) readPage(number int64, kinds uint16) (treePage, error) {
	if number < 2 || number >= c.pages {
		return treePage{}, errTree
	}
	b := make([]byte, c.pageSize)
	if _, err := c.file.ReadAt(b, number*c.pageSize); err != nil {
		return treePage{}, err
	}
	p := treePage{kind: binary.NativeEndian.Uint16(b[8:]), count: int(binary.NativeEndian.Uint16(b[10:]))}
	more := int64(binary.NativeEndian.Uint32(b[12:])) // the number of overflow pages that follow
	if int64(binary.NativeEndian.Uint64(b)) != number || p.kind&kinds == 0 || p.kind&^kinds != 0 || more >= c.pages-number {
		return treePage{}, fmt.Errorf("%w: page %d is of the wrong kind", errTree, number)
	}
	if more > 0 && (p.kind == branchPage || kinds == leafPage) {
		b = make([]byte, (1+more)*c.pageSize)
		if _, err := c.file.ReadAt(b, number*c.pageSize); err != nil {
			return treePage{}, err
		}
	}
	p.b = b
	return p, nil
}

func (p *treePage) readBranch(i int) (key []byte, child int64, err error) {
	e, ok := sliceBytes(p.b, pageHead+i*pageElement, pageElement)
	if !ok || i >= p.count {
		return nil, 0, errTree
	}
	position := int(binary.NativeEndian.Uint32(e))
	size := int(binary.NativeEndian.Uint32(e[4:]))
	key, ok = sliceBytes(p.b, pageHead+i*pageElement+position, size)
	if !ok {
		return nil, 0, errTree
	}
	return key, int64(binary.NativeEndian.Uint64(e[8:])), nil
}

// findBucketRoot returns the root page of the bucket in a leaf's ith element. It returns 0 if the element is not a
// bucket, or is a bucket stored inline.
func (p *treePage) findBucketRoot(i int) (root int64, err error) {
	e, ok := sliceBytes(p.b, pageHead+i*pageElement, pageElement)
	if !ok {
		return 0, errTree
	}
	if binary.NativeEndian.Uint32(e)&bucketElement == 0 {
		return 0, nil
	}
	key := int(binary.NativeEndian.Uint32(e[4:])) + int(binary.NativeEndian.Uint32(e[8:]))
	value, ok := sliceBytes(p.b, pageHead+i*pageElement+key, int(binary.NativeEndian.Uint32(e[12:])))
	if !ok || len(value) < bucketHeadSize {
		return 0, errTree
	}
	root = int64(binary.NativeEndian.Uint64(value))
	if root == 0 {
		return 0, checkInlinePage(value[bucketHeadSize:])
	}
	return root, nil
}

func checkInlinePage(b []byte) error {
	head, ok := sliceBytes(b, 0, pageHead)
	if !ok || binary.NativeEndian.Uint16(head[8:]) != leafPage {
		return errTree
	}
	for i := range int(binary.NativeEndian.Uint16(head[10:])) {
		at := pageHead + i*pageElement
		e, ok := sliceBytes(b, at, pageElement)
		if !ok {
			return errTree
		}
		size := int(binary.NativeEndian.Uint32(e[8:])) + int(binary.NativeEndian.Uint32(e[12:]))
		if _, ok := sliceBytes(b, at+int(binary.NativeEndian.Uint32(e[4:])), size); !ok {
			return errTree
		}
	}
	return nil
}

func sliceBytes(b []byte, offset, n int) ([]byte, bool) {
	if offset < 0 || n < 0 || offset > len(b) || n > len(b)-offset {
		return nil, false
	}
	return b[offset : offset+n : offset+n], true
}
