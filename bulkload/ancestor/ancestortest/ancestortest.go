// Package ancestortest creates Apache Pegasus backups for tests.
//
// This package is not meant for applications, which use package core/client.
package ancestortest

import (
	"crypto/md5"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// Formats counts those that ../testdata/MakeBackup.java writes, each in a partition: the values of every second one have version 1.
const Formats = 7

type file struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
	MD5  string `json:"md5"`
}

// LayOut makes a backup of table users out of the databases that MakeBackup.java has written to made. It returns the table's folder.
func LayOut(t *testing.T, made string) string {
	t.Helper()
	table := filepath.Join(t.TempDir(), "1700000000000", "users_2")
	write(t, filepath.Join(table, "meta", "app_metadata"), fmt.Sprintf(`{"app_name":"users","partition_count":%d}`, Formats))
	for i := range Formats {
		const folder = "chkpt_127.0.0.1_34801"
		write(t, filepath.Join(table, fmt.Sprint(i), "current_checkpoint"), folder)
		var listed struct {
			Files []file `json:"files"`
		}
		checkpoint := filepath.Join(made, fmt.Sprint(i), "checkpoint")
		entries, err := os.ReadDir(checkpoint)
		if err != nil {
			t.Fatal(err)
		}
		for _, entry := range entries {
			data, err := os.ReadFile(filepath.Join(checkpoint, entry.Name()))
			if err != nil {
				t.Fatal(err)
			}
			sum := md5.Sum(data)
			listed.Files = append(listed.Files, file{entry.Name(), int64(len(data)), hex.EncodeToString(sum[:])})
			write(t, filepath.Join(table, fmt.Sprint(i), folder, entry.Name()), string(data))
		}
		text, err := json.Marshal(listed)
		if err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(table, fmt.Sprint(i), folder, "backup_metadata"), string(text))
	}
	return table
}

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
		t.Fatal(err)
	}
}
