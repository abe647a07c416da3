package geo

import (
	"fmt"

	"github.com/oschwald/maxminddb-golang/v2"
)

const (
	// Writers may store equal subtrees once, so a tree can describe more networks than it has nodes. These limits keep a
	// corrupt file from taking exponential time. A tree of 1 GiB that shares nothing has 179 million networks.
	maxNetworksPerNode = 100
	maxNetworks        = 200_000_000

	maxDepth = 128
)

// checkTree verifies that the search tree has no loop, and a plausible number of networks. See MaxMind DB File Format
// Specification 2.0, "Binary Search Tree Section".
func checkTree(data []byte, meta maxminddb.Metadata) error {
	switch meta.RecordSize {
	case 24, 28, 32:
	default:
		return fmt.Errorf("the database's records have %d bits, want 24, 28 or 32", meta.RecordSize)
	}
	if meta.IPVersion != 4 && meta.IPVersion != 6 {
		return fmt.Errorf("the database is for IP version %d, want 4 or 6", meta.IPVersion)
	}
	size := meta.RecordSize / 4
	if meta.NodeCount == 0 || meta.NodeCount > uint(len(data))/size {
		return fmt.Errorf("a file of %d bytes is too small for its declared %d nodes", len(data), meta.NodeCount)
	}
	tree := tree{nodes: data, size: size, count: meta.NodeCount}
	below := make([]uint32, tree.count)
	var networks uint
	// The IPv4 root, 96 zero bits into an IPv6 tree, may have aliases. Traversal skips them, so each counts as one network.
	if root := tree.rootOfIPv4(); meta.IPVersion == 6 && root < tree.count {
		networks = tree.networks(root, 0, below)
		below[root] = 1
	}
	if networks += tree.networks(0, 0, below); networks > min(maxNetworks, maxNetworksPerNode*tree.count) {
		return fmt.Errorf("the database's search tree has a loop, or over %d networks for each node or %d in all", maxNetworksPerNode, maxNetworks)
	}
	return nil
}

// tree reads the nodes at the start of a file.
type tree struct {
	nodes []byte
	size  uint // bytes of a node
	count uint
}

// node returns a node's two records. Values below count refer to nodes.
func (t tree) node(n uint) (left, right uint) {
	b := t.nodes[n*t.size:][:t.size]
	half := t.size / 2
	left, right = bigEndian(b[:half]), bigEndian(b[t.size-half:])
	if t.size == 7 { // the byte in the middle holds the highest four bits of both
		left, right = left|uint(b[3]>>4)<<24, right|uint(b[3]&0xf)<<24
	}
	return left, right
}

// networks returns the number of networks below node n, or more than maxNetworks if it has a loop or is too deep. below
// caches the results by node.
func (t tree) networks(n uint, depth int, below []uint32) uint {
	const tooMany = maxNetworks + 1
	switch {
	case n >= t.count:
		return 1
	case depth >= maxDepth:
		return tooMany
	case below[n] == 0:
		below[n] = tooMany // for a loop that returns here
		left, right := t.node(n)
		below[n] = uint32(min(tooMany, t.networks(left, depth+1, below)+t.networks(right, depth+1, below)))
	}
	return uint(below[n])
}

func (t tree) rootOfIPv4() uint {
	n := uint(0)
	for depth := 0; depth < 96 && n < t.count; depth++ {
		n, _ = t.node(n)
	}
	return n
}

func bigEndian(b []byte) uint {
	n := uint(0)
	for _, c := range b {
		n = n<<8 | uint(c)
	}
	return n
}
