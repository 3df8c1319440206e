package sim

import "github.com/pegasuskv/pegasus/core/keys"

// Image is a copy of all disks of a cluster.
type Image map[keys.NodeID]*Disk

// TakeImage crashes all nodes, copies their disks and starts them again.
func (c *Cluster) TakeImage() Image {
	image := Image{}
	for _, n := range c.All() {
		n.Crash()
		image[n.ID] = n.Disk.copy()
	}
	for _, n := range c.All() {
		n.Start()
	}
	return image
}

// RollBack crashes all nodes and gives them the disks of an image. No node is left that could notice.
func (c *Cluster) RollBack(image Image) {
	for _, n := range c.All() {
		n.Crash()
		n.Disk = image[n.ID].copy()
	}
	c.check = newChecks() // terms and indexes are used again
}
