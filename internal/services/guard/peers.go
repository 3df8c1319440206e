package guard

import (
	"bytes"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
)

// A link peer sees the links of the tables that it is linked with, and their clusters: a failover
// reconciles all clusters of a table. It sees no others.

// sharesTable reports whether a table is linked with the caller's cluster.
func (q *request) sharesTable(id int32) bool {
	for _, k := range q.state.snapshot.Links {
		if k.Table == id && q.isPeer(k.Remote) {
			return true
		}
	}
	return false
}

func (q *request) seesRemote(name string) bool {
	for _, k := range q.state.snapshot.Links {
		if k.Remote == name && q.sharesTable(k.Table) {
			return true
		}
	}
	return q.isPeer(name)
}

// fromFormerPeer reports whether the caller is a node of the cluster in the path, which has no link
// here any more. It must be able to learn that, or it could never remove its own part of a strict link.
func (q *request) fromFormerPeer() bool {
	s, c := q.state, q.caller
	id, err := strconv.ParseUint(q.http.PathValue("id"), 10, 8)
	if err != nil || s.snapshot == nil || c.via != viaCertificate || s.revoked[c.serial] {
		return false
	}
	cas, _ := pki.ParseCAs("", s.snapshot.FormerCAs[s.snapshot.Remotes[uint8(id)]]) // none vouch for nobody
	_, err = pki.VerifyClient(c.tls.PeerCertificates, cas.Pool(), time.Now())
	return err == nil
}

// serveToPeer answers admin.LinksRoute or admin.RemotesRoute with what a link peer may see.
func serveToPeer(w http.ResponseWriter, q *request, next http.Handler) {
	answer := &heldWriter{ResponseWriter: w, status: http.StatusOK}
	next.ServeHTTP(answer, q.http.Request)
	switch body := answer.body.Bytes(); {
	case answer.status != http.StatusOK:
		w.WriteHeader(answer.status)
		_, _ = w.Write(body) // the caller may be gone
	case q.http.Pattern == admin.LinksRoute.Pattern:
		list := decoded[admin.LinkList](body)
		list.Links = slices.DeleteFunc(list.Links, func(k admin.Link) bool { return !q.sharesTable(k.TableID) })
		serving.JSON(w, http.StatusOK, list)
	default:
		list := decoded[admin.RemoteList](body)
		list.Remotes = slices.DeleteFunc(list.Remotes, func(r admin.Remote) bool { return !q.seesRemote(r.Name) })
		serving.JSON(w, http.StatusOK, list)
	}
}

// heldWriter passes on only the headers of an answer.
type heldWriter struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

func (w *heldWriter) WriteHeader(status int)      { w.status = status }
func (w *heldWriter) Write(b []byte) (int, error) { return w.body.Write(b) }
