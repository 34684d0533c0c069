package turnjson

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
)

// Fit refuses a reply that does not fit the state which its turn has got. onlyReads is set for a GET or a HEAD.
func (r *Reply) Fit(v *entries.View, onlyReads bool) error {
	switch {
	case r.hasEmptyRead:
		return errors.New("it has a read that names nothing; give it a key, an index, names or a prefix, or end the turn by leaving read out or setting status")
	case r.Read.mayBeZero() && v.Reads() == durablekeys.MaxReads:
		return errors.New("it keeps replying with only a read that has an empty key or no questions; to end the turn, leave read out or set status")
	case r.Read != nil && v.Reads() == durablekeys.MaxReads:
		return fmt.Errorf("it has another read after %d reads; the results are in the turn's field reads", durablekeys.MaxReads)
	case r.Read != nil:
		return nil
	case v.IsTooLarge && !v.HasPage:
		return errors.New("the key has more values than a turn can carry, so values was null, and the first reply must be a read of values")
	case onlyReads && r.Changes(v):
		return errors.New("it has values, index, an alarm, messages or frames, but a GET or HEAD cannot change anything; use POST")
	case !v.IsTooLarge && !entries.FitsTurn(r.sizeAfter(v)):
		return fmt.Errorf("the key would have more than %d values and folders, or %d bytes, outside its folders; give values names with a slash, such as items/17",
			durablekeys.MaxReadValues, durablekeys.MaxRead)
	}
	return nil
}

// OnlyAsksAgain reports whether a reply changes nothing, and has a status after which clients send their request again,
// with the same headers. A 303 leads to a GET, so it is final.
func (r *Reply) OnlyAsksAgain(v *entries.View) bool {
	switch r.Status {
	case http.StatusTemporaryRedirect, http.StatusPermanentRedirect, http.StatusUnauthorized,
		http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests:
		return !r.Changes(v)
	}
	return false
}

// sizeAfter returns what the key's next turn would carry. It assumes that no folder gets empty.
func (r *Reply) sizeAfter(v *entries.View) (count, size int) {
	count = len(v.Values) + len(v.Folders)
	for _, value := range v.Values {
		size += len(value.Name) + len(value.JSON)
	}
	for _, folder := range v.Folders {
		size += len(folder)
	}

	lastAdded := "" // the values are sorted, so those of a folder are together
	for _, value := range r.Values {
		if folder := entries.FolderOf(value.Name); folder != "" {
			if _, exists := slices.BinarySearch(v.Folders, folder); !exists && value.JSON != nil && folder != lastAdded {
				count, size, lastAdded = count+1, size+len(folder), folder
			}
			continue
		}

		if old := v.Find(value.Name); old != "" {
			count, size = count-1, size-len(value.Name)-len(old)
		}
		if value.JSON != nil {
			count, size = count+1, size+len(value.Name)+len(value.JSON)
		}
	}
	return count, size
}
