package source

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net/http"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
)

// passProgress sends the lines of progress with which a task's response begins, each as it arrives. It returns the rest, which is
// the reply. The first line also sends the status 200, so that the reply or a refusal can still follow.
func (x *exchange) passProgress(response *http.Response) (reply io.Reader, err error) {
	if response.StatusCode != http.StatusOK || !x.isTask() {
		return response.Body, nil
	}

	lines := bufio.NewReaderSize(response.Body, durablekeys.MaxFrame)
	for {
		line, err := lines.ReadSlice('\n')
		switch {
		case err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull):
			return nil, err
		case err == nil && len(bytes.TrimSpace(line)) == 0:
		case err != nil, turnjson.ProgressOf(line) == nil:
			return io.MultiReader(bytes.NewReader(bytes.Clone(line)), lines), nil
		}

		x.hasShownProgress = true
		if _, err := x.w.Write(line); err != nil {
			return nil, err
		}
		if err := http.NewResponseController(x.w).Flush(); err != nil {
			return nil, err
		}
	}
}

func (x *exchange) isTask() bool {
	return x.turn != nil && x.request.UserAgent() == "paceline-"+durablekeys.KindTask
}
