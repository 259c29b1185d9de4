// Opens the input as the desired state of a device. Encoding and opening it again must give the
// same state.
#include "common/fleet/desired_state.h"
#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  static const auto key = security::NodeKey::generate().value();
  const fleet::Recipient recipient{{{7}}, "north", {}};
  const Result<fleet::DesiredMessage> opened = fleet::open_message(input, recipient);
  if (!opened.ok()) return;
  for (const auto& [name, value] : opened->state.settings) (void)fleet::check_setting_key(name);
  const Result<Bytes> again = fleet::sign_message(*opened, *key, {});
  DUNLIN_CHECK(again.ok() && *fleet::open_message(*again, recipient) == *opened);
}
