package handover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Control is the part of a cluster's admin API that a job uses.
type Control interface {
	admin.Failover
	Link(ctx context.Context, name string) (admin.Link, error)
	Links(ctx context.Context) ([]admin.Link, error)
	Remotes(ctx context.Context) ([]admin.Remote, error)
	TurnLink(ctx context.Context, name string, q admin.TurnQuery) error
	SeedLink(ctx context.Context, name, by, why string) error
	Jobs(ctx context.Context) ([]admin.Job, error)
	CancelJob(ctx context.Context, id, reason string) error
}

// Nodes are the data nodes of a cluster; a *direct.Cluster is one.
type Nodes interface {
	Ender
	Table(ctx context.Context, name string) (direct.Table, error)
	Heads(ctx context.Context, t direct.Table, refresh bool) ([]export.Header, error)
}

// Network reaches clusters: Live does over TCP, and linksim simulates it.
type Network interface {
	Control(cluster admin.Remote) Control
	Nodes(ctx context.Context, cluster admin.Remote) (Nodes, error)
	// Answers reports whether a member of the cluster's control plane replies to a request.
	Answers(ctx context.Context, cluster admin.Remote) bool
}

// Live is the real Network. The caller closes it.
type Live struct {
	Timeout time.Duration // of a request to a control plane
	// Reach returns the credentials for a cluster's nodes.
	Reach func(cluster admin.Remote) (direct.Options, error)
	direct.Pool
}

// Control implements Network.
func (l *Live) Control(cluster admin.Remote) Control { return l.http(cluster) }

func (l *Live) http(cluster admin.Remote) *admin.HTTP {
	control := &admin.HTTP{Members: cluster.Meta, Timeout: l.Timeout, Reuse: new(admin.Connections)}
	if l.Reach == nil {
		return control
	}
	if opts, err := l.Reach(cluster); err == nil { // Nodes reports the error
		control.Credentials = opts.Credentials()
	}
	return control
}

// Nodes implements Network.
func (l *Live) Nodes(ctx context.Context, cluster admin.Remote) (Nodes, error) {
	return l.Cluster(ctx, cluster)
}

// Cluster returns the connection to a cluster's nodes, which l owns.
func (l *Live) Cluster(ctx context.Context, cluster admin.Remote) (*direct.Cluster, error) {
	opts, err := l.Reach(cluster)
	if err != nil {
		return nil, err
	}
	return l.Get(ctx, fmt.Sprintf("%v %s", cluster.Meta, cluster.Config), opts) // the pool has one connection per key
}

// answerTimeout is how long a cluster may take to show that it is up.
const answerTimeout = 2 * time.Second

// Answers implements Network.
func (l *Live) Answers(ctx context.Context, cluster admin.Remote) bool {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	return l.http(cluster).Replies(ctx)
}

// Site is one end of a job's link. It implements Side.
type Site struct {
	admin.Remote
	Link  admin.Link // as of the last reload
	Table direct.Table

	control      Control
	nodes        Nodes           // nil before reachNodes
	request      admin.TurnQuery // who changes the switchover state, why, and in which run
	newestClosed hlc.Timestamp   // the newest that Heads has seen
}

// readSite reads one cluster's end of the job's link.
func (j *Job) readSite(ctx context.Context, cluster admin.Remote) (*Site, error) {
	s := &Site{Remote: cluster, control: j.Network.Control(cluster), request: admin.TurnQuery{By: j.By, Why: j.Why}}
	s.Link.Name = j.Link
	return s, s.reload(ctx)
}

// Sites returns both ends of the link.
func (j *Job) Sites(ctx context.Context) (here, there *Site, err error) {
	if here, err = j.readSite(ctx, j.Here); err == nil {
		there, err = j.openPeer(ctx, here)
	}
	return here, there, err
}

// openPeer opens the other end of the link, and reaches the nodes of both clusters. Each cluster's
// credentials are in the other's description of it.
func (j *Job) openPeer(ctx context.Context, here *Site) (*Site, error) {
	peer, err := RemoteOf(ctx, here.control, here.Link.RemoteID)
	if err != nil {
		return nil, err
	}
	there, err := j.readSite(ctx, peer)
	if errors.Is(err, admin.ErrUnreachable) {
		return nil, fmt.Errorf("cluster %s does not answer at %s, and both clusters must be up: start it, or check the network", peer.Name, strings.Join(peer.Meta, ", "))
	} else if err != nil {
		return nil, err
	}
	hereAsPeerSeesIt, err := RemoteOf(ctx, there.control, here.ID)
	if err != nil {
		return nil, err
	}
	here.Config = hereAsPeerSeesIt.Config
	if err := here.reachNodes(ctx, j.Network); err != nil {
		return nil, err
	}
	return there, there.reachNodes(ctx, j.Network)
}

func (s *Site) reload(ctx context.Context) error {
	k, err := s.control.Link(ctx, s.Link.Name)
	if err != nil {
		return fmt.Errorf("cluster %s: %w", s.Name, err)
	}
	s.Link = k
	return nil
}

// failoverID returns the id of the site's latest failover from its peer, or 0.
func (s *Site) failoverID() int64 { return s.Link.GivenUps }

// failbackID returns the id of the peer's latest failover for which the site has begun to roll back, or 0.
func (s *Site) failbackID() int64 { return s.Link.Yield }

// isConsistent reports whether the site applies the link with mode: consistent.
func (s *Site) isConsistent() bool { return s.Link.Point != nil }

// reachNodes connects to the site's data nodes, and looks the link's table up there.
func (s *Site) reachNodes(ctx context.Context, network Network) (err error) {
	if s.nodes, err = network.Nodes(ctx, s.Remote); err == nil {
		s.Table, err = s.nodes.Table(ctx, s.Link.Table)
	}
	return err
}

// RemoteOf returns a cluster's description of another one.
func RemoteOf(ctx context.Context, c Control, id uint8) (admin.Remote, error) {
	list, err := c.Remotes(ctx)
	if err != nil {
		return admin.Remote{}, err
	}
	i := slices.IndexFunc(list, func(r admin.Remote) bool { return r.ID == id })
	if i < 0 {
		return admin.Remote{}, refusef("no remote cluster has id %d: run pegasus link apply -f FILE --all", id)
	}
	return list[i], nil
}

// otherSources returns the links over which the table receives rows from clusters that are not
// fenced off, other than the one with the given id.
func (s *Site) otherSources(ctx context.Context, except uint8) ([]admin.Link, error) {
	list, err := s.control.Links(ctx)
	return slices.DeleteFunc(list, func(k admin.Link) bool {
		return k.TableID != s.Link.TableID || k.RemoteID == except || k.Inbound == nil || k.PeerIsLost()
	}), err
}

// Now implements Side: it reloads the link, and returns its switchover state.
func (s *Site) Now(ctx context.Context) (metaapi.Turn, error) {
	err := s.reload(ctx)
	return s.Link.Turn, err
}

// Turn implements Side: it changes the switchover state, if that is now one of from.
func (s *Site) Turn(ctx context.Context, turn metaapi.Turn, from ...metaapi.Turn) error {
	return s.moveToken(ctx, 0, turn, from)
}

// askForCut asks a draining source for a consistent cut after its last write, which Heads has seen. The request leaves
// the switchover state at draining (TurnLeaving).
func (s *Site) askForCut(ctx context.Context) error {
	q := s.request
	q.Turn = admin.TurnLeaving
	q.If = []admin.Turn{admin.TurnLeaving}
	q.WroteMicros = int64(s.newestClosed)
	if err := s.control.TurnLink(ctx, s.Link.Name, q); err != nil {
		return fmt.Errorf("cluster %s: %w", s.Name, err)
	}
	return nil
}

// redirect makes the site give up its token, and send its clients to the peer. Unless peerFailoverID is 0, it also
// tells the site of that failover of the peer, which the site may have missed.
func (s *Site) redirect(ctx context.Context, peerFailoverID int64) error {
	return s.moveToken(ctx, peerFailoverID, metaapi.TurnGone, metaapi.AnyTurn)
}

// moveToken asks the site's control plane to change the link's switchover state to next, if it is
// now one of from. peerFailoverID is as for redirect. The link's Epoch is a number that changes
// whenever the site gives up its token. It is 0 below cluster version 4, where the control plane
// may refuse the request's newer fields.
func (s *Site) moveToken(ctx context.Context, peerFailoverID int64, next metaapi.Turn, from []metaapi.Turn) error {
	q := s.request
	q.Turn, q.Owed = next, peerFailoverID
	switch epoch := s.Link.Roles().Epoch; {
	case epoch == 0 || q.Claim: // a claim is protected by its own marks, and hands no writes over
	case next == metaapi.TurnServing: // taking the token
		q.Epoch = epoch // the request is refused if the site has given up the token since it was read (linkrole.R1)
	case next == metaapi.TurnLeft: // drained
		q.WroteMicros = int64(s.newestClosed) // bounds the site's last write, for third clusters
	}
	q.If = from
	if err := s.control.TurnLink(ctx, s.Link.Name, q); err != nil {
		return fmt.Errorf("cluster %s: %w", s.Name, err)
	}
	return nil
}

// Heads returns the header of each partition, with its positions and its closed timestamp. With refresh, the nodes first
// fetch the table's descriptor, so that the headers show a change that was just made. Heads also notes the newest closed timestamp, which bounds the last write of a draining source.
func (s *Site) Heads(ctx context.Context, refresh bool) ([]export.Header, error) {
	heads, err := s.nodes.Heads(ctx, s.Table, refresh)
	for i := range heads {
		s.newestClosed = max(s.newestClosed, heads[i].Closed)
	}
	return heads, err
}

// unsharedControl returns the control plane's client without the wrapper that batches requests. The wrapper hides
// optional methods.
func (s *Site) unsharedControl() Control {
	if shared, is := s.control.(*sharedControl); is {
		return shared.Control
	}
	return s.control
}

// lifter is a Control that can end one failover, however late its request arrives.
type lifter interface {
	LiftFence(ctx context.Context, link string, failoverID int64, because admin.Because) error
}

// liftFence ends the site's failover with an id. Below cluster version 4, where the epoch is 0, the request cannot name
// the failover, and ends the current one.
func (s *Site) liftFence(ctx context.Context, failoverID int64, because admin.Because) error {
	if control, can := s.unsharedControl().(lifter); can && s.Link.Roles().Epoch != 0 {
		return control.LiftFence(ctx, s.Link.Name, failoverID, because)
	}
	return s.control.GiveUp(ctx, s.Link.Name, false, because.By, because.Why)
}
