package hdfs

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

const mountTablePrefix = "fs.viewfs.mounttable."

// mount is an entry of a ViewFs mount table.
type mount struct {
	key       string // its property
	point     string // a clean path; "/" for a fallback
	supported bool
}

// resolveView returns the authority and path in HDFS of a folder in a mount table. The whole folder
// must be in one mount, because every file is committed by a rename, and a rename cannot cross mounts.
func resolveView(table, folder string, c hadoop.Conf) (authority, root string, err error) {
	if table, err = mountTableName(table, c); err != nil {
		return "", "", err
	}
	mounts, err := mountsOf(table, folder, c)
	if err != nil {
		return "", "", err
	}
	var best mount
	for _, m := range mounts {
		if m.point != folder && within(m.point, folder) {
			return "", "", fmt.Errorf("%w: the folder contains the mount point %s, and files cannot be renamed "+
				"across mounts: choose a folder inside one mount", errors.ErrUnsupported, m.point)
		}
		if within(folder, m.point) && len(m.point) > len(best.point) {
			best = m
		}
	}
	if best.key == "" {
		return "", "", fmt.Errorf("mount table %s has no link for %s and no linkFallback: "+
			"choose a folder below a mount point, such as %s", table, folder, mounts[0].point)
	}
	return best.resolve(folder, c)
}

// within reports whether name is folder or below it.
func within(name, folder string) bool {
	return name == folder || strings.HasPrefix(name, strings.TrimSuffix(folder, "/")+"/")
}

func mountTableName(authority string, c hadoop.Conf) (string, error) {
	if authority != "" {
		return authority, nil
	}
	defaultFS, err := c.Get("fs.defaultFS")
	if err != nil {
		return "", err
	}
	if rest, ok := strings.CutPrefix(defaultFS, viewfsScheme); ok {
		authority, _, _ = strings.Cut(rest, "/")
	}
	configured, err := c.Get(mountTablePrefix + "default.name.key")
	return cmp.Or(authority, configured, "default"), err
}

// mountsOf returns at least one entry of a table. It fails if a regular expression may claim folder.
func mountsOf(table, folder string, c hadoop.Conf) (mounts []mount, err error) {
	for _, key := range slices.Sorted(maps.Keys(c)) {
		entry, ok := strings.CutPrefix(key, mountTablePrefix+table+".")
		if !ok {
			continue
		}
		switch kind, point, _ := strings.Cut(entry, "."); kind {
		case "link", "linkFallback", "linkMergeSlash":
			mounts = append(mounts, mount{key, path.Clean("/" + point), true})
		case "linkNfly":
			_, point, _ = strings.Cut(point, ".") // after the settings
			fallthrough
		case "linkMerge":
			mounts = append(mounts, mount{key, path.Clean("/" + point), false})
		case "linkRegex": // these take precedence over all other links
			if _, afterSettings, ok := strings.Cut(point, "#."); ok {
				point = afterSettings
			}
			if pattern, err := regexp.Compile(point); err != nil || pattern.MatchString(folder) {
				return nil, unsupportedMount(key)
			}
		}
	}
	if len(mounts) == 0 {
		return nil, fmt.Errorf("the Hadoop configuration has no %s%s.link.PATH: "+
			"name the configuration directory with that mount table", mountTablePrefix, table)
	}
	return mounts, nil
}

func unsupportedMount(key string) error {
	return fmt.Errorf("%w: the folder is subject to %s, a kind of link that is not supported: use an hdfs:// URL",
		errors.ErrUnsupported, key)
}

func (m mount) resolve(folder string, c hadoop.Conf) (authority, root string, err error) {
	if !m.supported {
		return "", "", unsupportedMount(m.key)
	}
	target, err := c.Get(m.key)
	if err != nil {
		return "", "", err
	}
	if !strings.HasPrefix(target, hdfsScheme) {
		return "", "", fmt.Errorf("%w: %s leads to %q: choose a folder whose mount is an hdfs:// URL",
			errors.ErrUnsupported, m.key, target)
	}
	authority, base, _ := strings.Cut(target[len(hdfsScheme):], "/")
	if root = path.Join("/", base, folder[len(m.point):]); root == "/" {
		return "", "", fmt.Errorf("it is the root of %s: name a folder below it", target)
	}
	if _, authority, root, err = hadoop.SplitURL(hdfsScheme + authority + root); err != nil {
		return "", "", fmt.Errorf("%s: %w", m.key, err)
	}
	return authority, root, nil
}
