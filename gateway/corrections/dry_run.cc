#include "gateway/corrections/dry_run.h"

#include <algorithm>

#include "common/base/time/wall_clock.h"

namespace dunlin::corrections {

void DryRun::extend_time() const {
  if (steady_now() < check_until) reader.restart_clock();
}

Catalog::Step DryRun::step_for(const Catalog::Shape& shape) const {
  Catalog::Step step = Catalog::Step::of(correction, shape.fields);
  if (correction.action == Correction::Action::rename_field) {
    step.fields.clear();
    for (const std::string& name : {correction.old_name, correction.new_name}) {
      const auto field = std::ranges::find(shape.fields, name, &Field::name);
      step.fields.push_back(
          field == shape.fields.end() ? -1 : static_cast<int>(field - shape.fields.begin()));
    }
  }
  return step;
}

}  // namespace dunlin::corrections
