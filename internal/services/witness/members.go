package witness

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

const (
	membersFile = "clusters.json"
	maxMembers  = 1000
)

var (
	errWrongSecret = errors.New("the secret in the join string is wrong: " + WhereIsJoin)
	errNotCurrent  = errors.New("this node's certificate has expired, or is not valid yet")
	errNotJoined   = errors.New("the witness does not accept this node's certificate for its cluster: " +
		"run pegasus site pair --witness with the witness's join string")
)

// members is the content of membersFile: the clusters that have joined. A value is never changed.
type members struct {
	Format   int                   `json:"format"`
	Clusters []admin.WitnessMember `json:"clusters"`
}

func readMembers(dir string) (members, error) {
	var m members
	if err := readSealed(dir, membersFile, &m, &m.Format, startOver); !errors.Is(err, fs.ErrNotExist) {
		return m, err
	}
	return m, nil
}

// with returns the members after some clusters have joined, or changed their CAs.
func (m members) with(joining ...admin.WitnessMember) (members, error) {
	all := slices.Clone(m.Clusters)
	for _, c := range joining {
		if c.ID == 0 || c.Name == "" || len(c.Name) > 256 {
			return m, fmt.Errorf("cluster %.64q with id %d: want a name and an id", c.Name, c.ID)
		}
		if _, err := pki.ParseCAs("node_ca of cluster "+c.Name, c.NodeCA); err != nil {
			return m, err
		}
		all = append(slices.DeleteFunc(all, func(o admin.WitnessMember) bool { return o.WitnessCluster == c.WitnessCluster }), c)
	}
	if len(all) > maxMembers {
		return m, fmt.Errorf("this witness is at its limit of %d clusters: start another one", maxMembers)
	}
	return members{format, all}, nil
}

// vouches reports whether the caller has a certificate from one of some CAs.
func vouches(nodeCA string, caller *tls.ConnectionState) bool {
	cas, err := pki.ParseCAs("", nodeCA)
	if err != nil || caller == nil {
		return false
	}
	_, err = pki.VerifyClient(caller.PeerCertificates, cas.Pool(), time.Now())
	return err == nil
}

// knows reports whether the caller is a node of any member.
func (w *Witness) knows(caller *tls.ConnectionState) bool {
	w.mu.Lock()
	all := w.members.Clusters
	w.mu.Unlock()
	return slices.ContainsFunc(all, func(c admin.WitnessMember) bool { return vouches(c.NodeCA, caller) })
}

// whyUnknown explains why knows has failed. No join helps a certificate that is not valid by this clock.
func whyUnknown(caller *tls.ConnectionState) error {
	if caller == nil || len(caller.PeerCertificates) == 0 {
		return errNotJoined
	}
	if leaf, now := caller.PeerCertificates[0], time.Now(); now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
		return fmt.Errorf("%w: it is valid from %s to %s, and the witness's clock shows %s: correct that clock, or renew the certificate",
			errNotCurrent, leaf.NotBefore.Format(time.RFC3339), leaf.NotAfter.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	return errNotJoined
}

// admit lets a node report only for its own cluster, and takes over that one's CAs. The caller holds mu.
func (w *Witness) admit(q *admin.WitnessQuery, caller *tls.ConnectionState) error {
	if w.TLS == nil || len(q.Links) == 0 {
		return nil
	}
	all := w.members.Clusters
	i := slices.IndexFunc(all, func(c admin.WitnessMember) bool { return c.WitnessCluster == q.From })
	if i < 0 || !vouches(all[i].NodeCA, caller) {
		return errNotJoined
	}
	if q.NodeCA == all[i].NodeCA || !vouches(q.NodeCA, caller) { // no cluster may lock itself out
		return nil
	}
	return w.storeMembers(admin.WitnessMember{WitnessCluster: q.From, NodeCA: q.NodeCA})
}

// storeMembers accepts clusters once that is durable. The caller holds mu.
func (w *Witness) storeMembers(joining ...admin.WitnessMember) error {
	next, err := w.members.with(joining...)
	if err != nil {
		return fmt.Errorf("%w: %w", errBadRequest, err)
	}
	if w.trouble = writeSealed(w.opts.Dir, membersFile, next); w.trouble != nil {
		return w.trouble
	}
	w.members = next
	for _, c := range joining {
		cas, _ := pki.ParseCAs("", c.NodeCA) // checked above
		w.opts.Logger.Info("accepting the nodes of a cluster", "cluster", c.Name, "id", c.ID, "cas", cas.String())
	}
	return nil
}

func (w *Witness) join(r *http.Request) (admin.WitnessAnswer, error) {
	if !presents(r, w.Join.Secret) {
		return admin.WitnessAnswer{}, errWrongSecret
	}
	var q admin.WitnessJoin
	err := decode(r, &q)
	if err == nil && len(q.Clusters) > 0 {
		w.mu.Lock()
		defer w.mu.Unlock()
		err = w.storeMembers(q.Clusters...)
	}
	return admin.WitnessAnswer{ID: w.ID}, err
}
