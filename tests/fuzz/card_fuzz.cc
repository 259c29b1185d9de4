// Parses the input as dunlin.txt, and as each text that status.txt is made from.
#include "cli/card/card_file.h"
#include "cli/card/card_status.h"
#include "common/base/text/utf8.h"
#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  const card::CardFile again = card::parse_card(card::parse_card(as_text(input)).redacted);
  DUNLIN_CHECK(again.token.value.empty() || again.token.value == card::kSaved);
  card::Facts facts;
  facts.has_token = true;
  facts.join_error = facts.routes = facts.wifi_config = facts.wifi_event = facts.wifi_scan =
      facts.inputs = as_text(input);
  DUNLIN_CHECK(is_utf8(card::card_status(facts).text));
}
