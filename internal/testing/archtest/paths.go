package archtest

import (
	"os"
	"path"
	"path/filepath"
	"slices"
)

// MissingPaths returns the paths that a rule or [RatchetFile] names, and that the tree does not have. A rule finds nothing in such a path, and passes.
func (t *Tree) MissingPaths() []string {
	paths := namedPaths()
	for d, count := range t.ratchet {
		if count > 0 {
			paths = append(paths, d.path)
		}
	}

	paths = slices.DeleteFunc(paths, func(name string) bool {
		_, err := os.Stat(filepath.Join(t.Root, name))
		return err == nil
	})
	slices.Sort(paths)
	return slices.Compact(paths)
}

// namedPaths lists the files and directories that the rules name. Add each new constant or table of paths here.
func namedPaths() []string {
	paths := slices.Concat(
		[]string{
			picturePage, RatchetFile, errorCatalog, guidesDir, referenceDir, makefile, benchmarks, ciScript,
			fsmDir, frozenDir, reachFile, path.Join(fsmDir, commandsFile), clusterDir, apiCoreDir, cliDir, programsDir, mainDir,
			storeDir, durableKeysDir, durableDir, harnessDir, egressDir, tierDir,
		},
		testDirs, clusterUsers, ownHelpers, ownWriters, namedPathWriters, ownSpawners, otherCovers, userFileReaders, readsOwnFiles,
	)

	for _, b := range bounds {
		paths = slices.Concat(paths, b.dirs, b.only, b.never)
	}
	for _, o := range owners {
		paths = append(paths, o.dirs...)
	}

	inCLI := slices.Clone(cliCore)
	for topic, imported := range topicImports {
		inCLI = slices.Concat(inCLI, []string{topic}, imported)
	}
	for _, name := range inCLI {
		paths = append(paths, path.Join(cliDir, name))
	}

	return slices.DeleteFunc(paths, isLibrary)
}
