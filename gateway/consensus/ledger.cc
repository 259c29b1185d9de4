#include "gateway/consensus/ledger.h"

#include <sstream>

#include "common/log/limits.h"

namespace dunlin::gateway {

namespace {

constexpr std::uint64_t kJournalLength = 256;
constexpr std::size_t kKeysInPage = 500;

std::string value_of(const table::Change& change) {
  return std::string(as_text(table::encode_change(change).cbor));
}

Result<table::Change> change_from(std::string_view value) {
  Result<table::Change> change = table::decode_change(as_bytes(value));
  if (change.ok() && !change->restates) return change;
  return {Errc::malformed, "etcd has a value that this version of Dunlin cannot read"};
}

}  // namespace

std::string Head::text() const {
  if (revision == 0) return "";
  return std::to_string(revision) + " " + std::to_string(token) + " " + cluster +
         (halted ? " halted" : " open");
}

Result<Head> Head::parse(std::string_view text) {
  Head head;
  std::istringstream words{std::string(text)};
  words >> head.revision >> head.token >> head.cluster;
  head.halted = text.ends_with(" halted");
  if (head.revision > 0 && head.revision < kSeqMax / 4 && head.text() == text) return head;
  return {Errc::malformed, "etcd has a head that this version of Dunlin cannot read"};
}

std::string Decision::encode() const {
  return head.text() + "\n" + value_of(change);
}

Result<Decision> Decision::decode(std::string_view value) {
  const std::size_t end = std::min(value.find('\n'), value.size());
  Decision decision;
  DUNLIN_ASSIGN(decision.head, Head::parse(value.substr(0, end)));
  DUNLIN_ASSIGN(decision.change, change_from(value.substr(std::min(end + 1, value.size()))));
  return decision;
}

Ledger::Ledger(Etcd etcd, const std::string& fleet, std::stop_token stop)
    : etcd_(etcd),
      prefix_(etcd.prefix().empty() ? "dunlin/" + fleet + "/" : etcd.prefix()),
      stop_(std::move(stop)) {}

// Returns a key that sorts by `revision`.
std::string Ledger::numbered(const char* folder, std::uint64_t revision) const {
  const std::string digits = std::to_string(revision);
  return prefix_ + folder + std::string(20 - digits.size(), '0') + digits;
}

// Returns a transaction that reads the head and the journal, unless `known` is still the head. The
// journal begins with the known write, which shows that the later ones follow from it.
Etcd::Txn Ledger::compare_with(const Head& known) const {
  return {.expected = {prefix_ + "head", known.text()},
          .otherwise = {{prefix_ + "head"},
                        {numbered("journal/", known.revision),
                         numbered("journal/", known.revision + kJournalLength)}}};
}

// Reads the answer to compare_with(). `own` is the head that the transaction tried to write.
Result<Ledger::News> Ledger::news_in(const Etcd::Answer& answer, const Head& known,
                                     const Head* own) const {
  News news{answer.succeeded ? known : Head(), answer.cluster, answer.revision};
  std::vector<table::Change> changes;
  std::optional<Head> reached;
  if (answer.succeeded || known.revision == 0) reached = known;
  bool rival = false;
  for (const Etcd::Pair& pair : answer.pairs) {
    if (pair.key == prefix_ + "head") {
      DUNLIN_ASSIGN(news.head, Head::parse(pair.value));
      continue;
    }
    DUNLIN_ASSIGN(Decision decision, Decision::decode(pair.value));
    if (own != nullptr && decision.head.revision == own->revision)
      (decision.head == *own ? news.written : rival) = true;
    if (decision.head == known) {
      reached = known;
    } else if (reached && decision.head.revision == reached->revision + 1) {
      reached = decision.head;
      changes.push_back(std::move(decision.change));
    }
  }
  if (answer.repeated && !answer.succeeded && !news.written && !rival)
    return {Errc::timeout, "etcd's answer was lost, and its journal does not show the outcome"};
  if (reached == news.head) news.changes = std::move(changes);
  return news;
}

Result<Ledger::News> Ledger::news_since(const Head& known) {
  DUNLIN_ASSIGN(const Etcd::Answer answer, etcd_.txn(compare_with(known), stop_));
  return news_in(answer, known, nullptr);
}

Result<Ledger::News> Ledger::append(const Head& known, const Decision& write) {
  const std::uint64_t revision = write.head.revision;
  const table::Change& change = write.change;
  Etcd::Txn txn = compare_with(known);
  txn.puts = {{prefix_ + "head", write.head.text()},
              {numbered("journal/", revision), write.encode()}};
  if (revision > kJournalLength)
    txn.erase = {numbered("journal/", 0), numbered("journal/", revision - kJournalLength + 1)};
  if (!change.definitions.empty()) {
    txn.puts.push_back({numbered("state/definitions/", revision),
                        value_of({.time = change.time, .definitions = change.definitions})});
  }
  for (const table::Change::Part& part : change.parts) {
    for (const table::Change::Row& row : part.rows) {
      txn.puts.push_back(
          {numbered("state/rows/", part.table) + "/" + to_hex(table::encode_key(row.key)),
           value_of({.time = change.time, .parts = {{part.table, part.columns, {row}}}})});
    }
  }
  DUNLIN_ASSIGN(const Etcd::Answer answer, etcd_.txn(txn, stop_));
  if (answer.succeeded)
    return News{write.head, answer.cluster, answer.revision, std::vector{change}, true};
  Result<News> news = news_in(answer, known, &write.head);
  return news.ok() || !answer.repeated ? news : Error{Errc::timeout, news.error().context};
}

Result<void> Ledger::read_state(
    const News& news, const std::function<Result<void>(std::vector<table::Change>)>& take) {
  // The character 0 follows the slash, so the range ends after the folder.
  Etcd::Range range{prefix_ + "state/", prefix_ + "state0", kKeysInPage, news.etcd_revision};
  while (true) {
    DUNLIN_ASSIGN(const Etcd::Answer page, etcd_.range(range, stop_));
    std::vector<table::Change> changes;
    for (const Etcd::Pair& pair : page.pairs) {
      DUNLIN_ASSIGN(changes.emplace_back(), change_from(pair.value));
      range.from = pair.key + '\0';
    }
    DUNLIN_TRY(take(std::move(changes)));
    if (!page.more || page.pairs.empty()) return {};
  }
}

}  // namespace dunlin::gateway
