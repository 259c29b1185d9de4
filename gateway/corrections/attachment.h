#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "gateway/corrections/correction_request.h"

// Makes the readings of an imported or former sensor part of another sensor
// (docs/reference/corrections.md, "Attached histories"). Within one stream, corrections give them
// the sensor's tags. From another stream, an import copies them.
namespace dunlin::corrections {

struct SensorName {
  std::string stream, device;
  Tags tags = {};  // sorted; all tags of the series
};

struct Attachment {
  // The corrections in their order; the last one selects the attached readings. A copy has none.
  std::vector<CorrectionRequest> steps;
  StreamSchema schema = {};  // of a copy: the sensor's tags, and then the values of `fields`
  TimeSpan times = {};       // of the first and the last attached reading
  // The history has readings from this time on, but the sensor has its own. They stay out.
  std::optional<UtcMicros> overlap = {};
  std::map<std::string, std::string> fields = {};  // the sensor's name for each attached field
};

struct AttachmentRequest {
  SensorName sensor, history;
  // As in Attachment. Equal names need no item, except in a copy that has other items.
  std::map<std::string, std::string> fields = {};
  std::string gateway = {};  // the id of this node
  bool whole_hours = false;  // an overlap begins at a full hour, as rollups need it

  bool copies() const { return sensor.stream != history.stream; }
};

// Plans the corrections or the copy, and stores nothing. Errors: `invalid_argument` with a message
// for the user, and those of the reader.
Result<Attachment> plan_attachment(Reader& reader, const AttachmentRequest& request);

// Passes the readings of a copy to `take`, the newest first. So another attachment continues one
// that has failed. Errors: as above, and those of `take`.
Result<void> copy_history(Reader& reader, const AttachmentRequest& request, const Attachment& plan,
                          const std::function<Result<void>(Rows)>& take);

// Returns the correction that deletes the entries of an import (log/import_marks.h).
// Errors: `not_found`, and those of the reader.
Result<Correction> deletion_of_import(Reader& reader, std::int64_t import);

}  // namespace dunlin::corrections
