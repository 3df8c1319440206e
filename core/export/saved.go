package export

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"
)

// PathSaved serves the rows that a node has saved before a seed or a repair removed them.
const PathSaved = "/replica/saved" // SavedQuery -> SavedFiles, or the lines of one file

// SavedQuery asks a node for its files of saved rows, or for one of them.
type SavedQuery struct {
	Table int32     `json:"table"`
	File  time.Time `json:"file,omitzero"` // zero = the list
	// Unapplied says that File is one of SavedFiles.Unapplied.
	Unapplied bool `json:"unapplied,omitempty"`
}

// SavedFiles lists files by the time at which each was started.
type SavedFiles struct {
	Files []time.Time `json:"files"`
	// Unapplied have the writes that a failover has left in Kafka.
	Unapplied []time.Time `json:"unapplied,omitempty"`
}

// SavedFiles lists the files that the node at addr has for a table.
func (c *Client) SavedFiles(ctx context.Context, addr string, table int32) ([]time.Time, error) {
	all, err := c.AllSavedFiles(ctx, addr, table)
	return all.Files, err
}

// AllSavedFiles is SavedFiles for both kinds of file.
func (c *Client) AllSavedFiles(ctx context.Context, addr string, table int32) (answer SavedFiles, err error) {
	body, err := c.OpenSaved(ctx, addr, SavedQuery{Table: table})
	if err != nil {
		return answer, err
	}
	defer body.Close()
	if err := json.NewDecoder(body).Decode(&answer); err != nil {
		return answer, fmt.Errorf("list the saved rows of node %s: %w", addr, err)
	}
	return answer, nil
}

// OpenSaved returns the answer of the node at addr. The caller closes it.
func (c *Client) OpenSaved(ctx context.Context, addr string, q SavedQuery) (io.ReadCloser, error) {
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	resp, err := c.send(ctx, addr, PathSaved, nil, body)
	if err != nil {
		return nil, fmt.Errorf("ask node %s for saved rows: %w", addr, err)
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		return nil, c.failed(Partition{Table: q.Table, Partition: -1}, addr, resp)
	}
	return resp.Body, nil
}
