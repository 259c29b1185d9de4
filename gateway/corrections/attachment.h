#pragma once

#include <map>
#include <string>
#include <vector>

#include "gateway/corrections/correction_request.h"

// Makes the readings of an imported or former sensor part of another sensor
// (docs/internals/corrections.md, "Attached histories").
namespace dunlin::corrections {

struct SensorName {
  std::string stream, device;
  Tags tags = {};  // sorted; all tags of the series
};

struct Attachment {
  std::vector<CorrectionRequest> steps;  // in their order; each one names the history's stream
  std::size_t counting_step = 0;         // the step that selects the attached readings
  TimeSpan times = {};                   // of the first and the last of these readings
  // The history has readings from this time on, but the sensor has its own. They stay out.
  std::optional<UtcMicros> overlap = {};
  std::map<std::string, std::string> fields = {};  // the sensor's name for each attached field
};

struct AttachmentRequest {
  SensorName sensor, history;
  std::map<std::string, std::string> fields = {};  // as in Attachment; equal names need no item
  bool whole_stream =
      false;  // the other sensors of the history's stream may move to the sensor's stream
  bool whole_hours = false;  // an overlap begins at a full hour, as rollups need it
};

// Plans the corrections, and stores nothing. Errors: `invalid_argument` with a message for the
// user, and those of the reader. The reason "shared_stream" asks for `whole_stream`.
Result<Attachment> plan_attachment(Reader& reader, const AttachmentRequest& request);

}  // namespace dunlin::corrections
