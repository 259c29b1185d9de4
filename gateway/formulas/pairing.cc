#include "gateway/formulas/pairing.h"

#include <algorithm>
#include <numeric>

namespace dunlin::formulas {

namespace {

constexpr std::size_t kPairsPerSeriesMax = 10;
const std::string kDevice;  // the key beside those of the tags

std::string value_of(const Member& member, const std::string& key) {
  return key == kDevice ? member.node : std::string(tag_value(member.tags, key));
}

// Some series of each operand, by their indexes.
using Choice = std::vector<std::vector<std::size_t>>;

// How the operands differ in the device or in one tag.
struct Key {
  std::string name;
  std::vector<std::size_t> varying = {};  // the operands whose series must agree in it
  std::vector<std::size_t> fixed = {};    // the other ones that have it
  std::vector<std::size_t> alone = {};    // those of `fixed` that no selector has fixed
};

class Pairing {
 public:
  Pairing(const Formula& formula, std::span<const Members> by_operand)
      : formula_(formula), by_operand_(by_operand), all_(by_operand.size()) {
    for (std::size_t i = 0; i < all_.size(); ++i) {
      all_[i].resize(by_operand[i].size());
      std::iota(all_[i].begin(), all_[i].end(), 0);
    }
  }

  Result<Key> device_key() const { return key_of(kDevice, all_); }

  // The tags are paired for each device on its own, so that its series cannot disturb the others.
  Result<std::vector<Pair>> run() const {
    DUNLIN_ASSIGN(const Key device, device_key());
    Choice common = all_;
    for (const std::size_t i : device.varying) common[i].clear();
    std::map<std::string, Choice> by_device;
    if (device.varying.empty()) by_device[""] = common;
    for (const std::size_t i : device.varying) {
      for (const std::size_t n : all_[i])
        by_device.try_emplace(by_operand_[i][n].node, common).first->second[i].push_back(n);
    }
    std::vector<Pair> pairs;
    Result<void> failure;
    for (const auto& [node, choice] : by_device) {
      if (std::ranges::any_of(choice, [](const auto& each) { return each.empty(); })) continue;
      Result<std::vector<Pair>> own = pair_tags(choice, device);
      if (own.ok()) std::ranges::move(*own, std::back_inserter(pairs));
      if (!own.ok()) failure = own.error();
    }
    if (pairs.empty()) DUNLIN_TRY(failure);
    return pairs;
  }

 private:
  const Member& member(const Pair& pair, std::size_t operand) const {
    return by_operand_[operand][pair.members[operand]];
  }

  Result<Key> key_of(const std::string& name, const Choice& choice) const {
    Key key{name};
    std::vector<std::set<std::string>> values(choice.size());
    for (std::size_t i = 0; i < choice.size(); ++i) {
      for (const std::size_t n : choice[i]) values[i].insert(value_of(by_operand_[i][n], name));
      if (values[i] == std::set<std::string>{""}) continue;
      const bool is_named = std::ranges::any_of(
          formula_.operands[i].selector,
          [&](const auto& test) { return test.equal && tag_of(test.key) == name; });
      (is_named && values[i].size() == 1 ? key.fixed : key.varying).push_back(i);
    }
    const auto agree = [&] {
      return key.varying.empty() || std::ranges::any_of(values[key.varying[0]], [&](auto& value) {
               return std::ranges::all_of(key.varying,
                                          [&](std::size_t i) { return values[i].contains(value); });
             });
    };
    if (agree()) return key;
    // The sensor of one house does not serve the others, if they have series of another field.
    std::set<std::string> of_several;
    for (const std::size_t i : key.varying) {
      if (values[i].size() > 1) of_several.insert(values[i].begin(), values[i].end());
    }
    std::erase_if(key.varying, [&](std::size_t i) {
      const bool is_alone = values[i].size() == 1 && !of_several.contains(*values[i].begin());
      if (is_alone) key.alone.push_back(i);
      return is_alone;
    });
    key.fixed.insert(key.fixed.end(), key.alone.begin(), key.alone.end());
    std::ranges::sort(key.fixed);
    if (agree()) return key;
    const std::string shown = name == kDevice ? "device" : name;
    return refusal("the fields have no " + shown + " in common; choose one for each, as in " +
                   formula_.operands[0].name + "{" + shown + "=NAME}");
  }

  Result<std::vector<Pair>> pair_tags(const Choice& choice, const Key& device) const {
    std::set<std::string> names;
    std::size_t series = 0;
    for (std::size_t i = 0; i < choice.size(); ++i) {
      series += choice[i].size();
      for (const std::size_t n : choice[i]) {
        for (const auto& [name, value] : by_operand_[i][n].tags) names.insert(name);
      }
    }
    std::vector<Key> keys;
    for (const std::string& name : names) {
      DUNLIN_ASSIGN(keys.emplace_back(), key_of(name, choice));
    }
    std::vector<Pair> pairs(1);
    for (std::size_t i = 0; i < choice.size(); ++i) {
      // Returns the values of the keys in which this operand must agree with an earlier one.
      const auto shared = [&](const auto& member_of) {
        std::vector<std::string> values;
        for (const Key& key : keys) {
          if (std::ranges::count(key.varying, i) > 0 && key.varying[0] < i)
            values.push_back(value_of(member_of(key.varying[0]), key.name));
        }
        return values;
      };
      std::multimap<std::vector<std::string>, std::size_t> own;
      for (const std::size_t n : choice[i])
        own.emplace(shared([&](std::size_t) -> const Member& { return by_operand_[i][n]; }), n);
      for (const Pair& pair : std::exchange(pairs, {})) {
        auto [each, end] = own.equal_range(
            shared([&](std::size_t at) -> const Member& { return member(pair, at); }));
        for (; each != end; ++each) pairs.emplace_back(pair).members.push_back(each->second);
        if (pairs.size() > kPairsPerSeriesMax * series)
          return {Errc::too_large,
                  "each series of one field would meet each of another; select some"};
      }
    }
    keys.push_back(device);
    for (Pair& pair : pairs) name_pair(pair, keys);
    return pairs;
  }

  // A result takes each key from the series that vary in it. Else it has the device of the first
  // operand, and the tags in which the operands agree.
  void name_pair(Pair& pair, const std::vector<Key>& keys) const {
    for (const Key& key : keys) {
      const std::vector<std::size_t>& deciding = key.varying.empty() ? key.fixed : key.varying;
      if (deciding.empty()) continue;
      const Member& first = member(pair, deciding[0]);
      const std::string value = value_of(first, key.name);
      const auto agrees = [&](std::size_t i) {
        return value_of(member(pair, i), key.name) == value;
      };
      if (key.name == kDevice) {
        pair.node = first.node;
        pair.device = first.device;
        pair.log = first.log;
      } else if (!value.empty() && std::ranges::all_of(deciding, agrees)) {
        pair.tags.emplace_back(key.name, value);
      }
    }
    for (std::size_t i = 0; i < by_operand_.size(); ++i)
      pair.newest = std::max(pair.newest, member(pair, i).newest);
  }

  const Formula& formula_;
  const std::span<const Members> by_operand_;
  Choice all_;
};

// Pairs only some of the operands. The other ones are absent.
Result<std::vector<Pair>> pair_some(const Formula& formula, std::span<const Members> by_operand,
                                    const std::vector<std::size_t>& some) {
  Formula part;
  std::vector<Members> members;
  for (const std::size_t i : some) {
    if (members.emplace_back(by_operand[i]).empty()) return std::vector<Pair>();
    part.operands.push_back(formula.operands[i]);
  }
  DUNLIN_ASSIGN(std::vector<Pair> pairs, Pairing(part, members).run());
  for (Pair& pair : pairs) {
    const auto chosen = std::exchange(pair.members, std::vector(by_operand.size(), Pair::kAbsent));
    for (std::size_t n = 0; n < some.size(); ++n) pair.members[some[n]] = chosen[n];
  }
  return pairs;
}

// Adds the series of the operands `needed` that are in no pair, because they lack a partner that
// ifnull() replaces. They get each other partner of which they have exactly one.
void add_incomplete(const Formula& formula, std::span<const Members> by_operand,
                    const std::vector<std::size_t>& needed, std::vector<Pair>& pairs) {
  const auto key = [&](const Pair& pair) {
    std::vector<std::size_t> members;
    for (const std::size_t i : needed) members.push_back(pair.members[i]);
    return members;
  };
  std::map<std::vector<std::size_t>, Pair> added;
  for (const Pair& each : pair_some(formula, by_operand, needed).value_or(std::vector<Pair>()))
    added[key(each)] = each;
  for (const Pair& each : pairs) added.erase(key(each));
  for (std::size_t i = 0; i < by_operand.size() && !added.empty(); ++i) {
    if (std::ranges::count(needed, i) > 0) continue;
    std::vector<std::size_t> some = needed;
    some.push_back(i);
    const Result<std::vector<Pair>> partners = pair_some(formula, by_operand, some);
    if (!partners.ok()) return;
    for (const Pair& partner : *partners) {
      const auto own = added.find(key(partner));
      if (own == added.end()) continue;
      own->second.newest = std::max(own->second.newest, partner.newest);
      if (std::exchange(own->second.members[i], partner.members[i]) != Pair::kAbsent)
        added.erase(own);
    }
  }
  for (auto& [members, pair] : added) pairs.push_back(std::move(pair));
}

}  // namespace

std::string tag_of(const std::string& key) {
  return key == "device" ? kDevice : key == "device_tag" ? "device" : key;
}

bool selects(const Formula::Operand& operand, const Member& member,
             const series::Catalog& catalog) {
  std::map<std::string, bool> allowed;  // by each key that must have one of some values
  for (const rules::Condition::TagTest& test : operand.selector) {
    const std::string key = tag_of(test.key);
    const bool is_it = value_of(member, key) == test.value ||
                       (key == kDevice && member.device == catalog.present_name(test.value));
    if (!test.equal && is_it) return false;
    if (test.equal) allowed[key] = allowed[key] || is_it;
  }
  return std::ranges::all_of(allowed, [](const auto& each) { return each.second; });
}

Result<std::vector<Pair>> pair_up(const Formula& formula, std::span<const Members> by_operand) {
  std::vector<std::size_t> all, needed;
  for (std::size_t i = 0; i < by_operand.size(); ++i) {
    all.push_back(i);
    if (!formula.operands[i].may_rest) needed.push_back(i);
  }
  const Result<std::vector<Pair>> complete = pair_some(formula, by_operand, all);
  std::vector<Pair> pairs = complete.value_or(std::vector<Pair>());
  if (needed.empty()) {
    for (const std::size_t i : all) add_incomplete(formula, by_operand, {i}, pairs);
  } else if (needed != all) {
    add_incomplete(formula, by_operand, needed, pairs);
  }
  if (pairs.empty()) DUNLIN_TRY(complete);
  std::ranges::sort(pairs, {}, [](const Pair& each) { return std::tie(each.node, each.tags); });
  return pairs;
}

std::vector<std::size_t> lone_operands(const Formula& formula,
                                       std::span<const Members> by_operand) {
  if (std::ranges::any_of(by_operand, &Members::empty)) return {};
  return Pairing(formula, by_operand).device_key().value_or(Key()).alone;
}

}  // namespace dunlin::formulas
