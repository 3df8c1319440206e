package links

import (
	"encoding/json"
	"fmt"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Remote returns what a control plane stores of the entry. It holds no secrets.
func (c *Cluster) Remote() admin.Remote {
	stored, _ := json.Marshal(struct { // plain fields
		TLS     TLS    `json:"tls,omitzero"`
		Token   Secret `json:"token,omitzero"`
		Secured bool   `json:"secured,omitempty"`
	}{c.TLS, c.Token, c.Secured})
	return admin.Remote{Name: c.Name, ID: c.ID, Meta: c.Meta, Config: stored, NodeCA: c.NodeCA}
}

// Load is the inverse of Remote.
func (c *Cluster) Load(r admin.Remote) error {
	*c = Cluster{Name: r.Name, ID: r.ID, Meta: r.Meta, NodeCA: r.NodeCA}
	if len(r.Config) == 0 {
		return nil
	}
	if err := json.Unmarshal(r.Config, c); err != nil {
		return fmt.Errorf("read the stored connection settings of cluster %s: %w", r.Name, err)
	}
	return nil
}
