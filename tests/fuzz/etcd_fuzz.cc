// Parses an answer of etcd, and the values that gateways keep there.
#include "gateway/consensus/ledger.h"
#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  std::vector<std::string> values{std::string(as_text(input))};
  if (const auto answer = gateway::parse_etcd_answer(values[0]); answer.ok()) {
    for (const gateway::Etcd::Pair& pair : answer->pairs) values.push_back(pair.value);
  }
  for (const std::string& value : values) {
    const Result<gateway::Decision> decision = gateway::Decision::decode(value);
    DUNLIN_CHECK(!decision.ok() || decision->encode() == value);
  }
}
