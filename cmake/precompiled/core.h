#pragma once

// The precompiled header of the CORE libraries (DunlinTargets.cmake). No source includes it.

#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <charconv>
#include <chrono>
#include <cmath>
#include <condition_variable>
#include <cstdio>
#include <cstring>
#include <deque>
#include <filesystem>
#include <fstream>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <mutex>
#include <numeric>
#include <optional>
#include <set>
#include <span>
#include <sstream>
#include <stop_token>
#include <string>
#include <thread>
#include <unordered_map>
#include <variant>
#include <vector>

#include "common/base/text/text.h"
#include "common/base/time/time.h"
#include "common/core/log/entry.h"
#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"
#include "common/core/log/stored.h"

#ifdef __clang__
namespace dunlin::precompiled {

// Nothing calls these functions. They make Clang instantiate common templates only once; GCC would
// do so in each unit.
template <typename T>
void use_vector(std::vector<T> all, T one) {
  std::vector<T> more(all.size());
  more = all;
  more = {one};
  more = std::vector<T>(all.begin(), all.end());
  more.reserve(1);
  more.resize(1);
  more.assign(1, one);
  more.push_back(one);
  more.push_back(std::move(one));
  more.emplace_back();
  more.insert(more.end(), all.begin(), all.end());
  more.insert(more.end(), all.cbegin(), all.cend());
  more.erase(more.begin());
  more.erase(more.begin(), more.end());
  more.clear();
  std::optional<T> maybe = std::span<const T>(all).front();
  maybe = std::optional<T>(std::span<T>(all)[0]);
  maybe = *std::as_const(maybe);
  Result<std::vector<T>> result = all;
  more = std::move(result).value();
}

template <typename Key>
void use_set(std::set<Key> all, Key one) {
  std::set<Key> more = all;
  more = {one};
  more = all;
  more.insert(all.begin(), all.end());
  more.insert(one);
  if (more.contains(one) && more.find(one) != more.end()) more.erase(one);
  more.insert(std::move(one));
}

template <typename Key, typename Value>
void use_map(std::map<Key, Value> all, Key one) {
  std::map<Key, Value> more = all;
  more = all;
  more[one] = std::as_const(all).at(one);
  if (more.contains(one) && more.find(one) != more.end()) more.erase(one);
  more[std::move(one)] = std::as_const(all).begin()->second;
}

template <typename... T>
void use_vectors() {
  (use_vector<T>({}, {}), ...);
}

inline void use_core_templates(std::string text, std::vector<std::string> texts, Bytes bytes) {
  use_vectors<std::uint8_t, std::uint32_t, std::int64_t, std::uint64_t, double, std::string,
              std::string_view, std::pair<std::string, std::string>, NodeId, LogId, Field>();
  use_set<std::string>({}, {});
  use_set<NodeId>({}, {});
  use_set<LogId>({}, {});
  use_map<std::string, std::string>({}, {});
  use_map<std::string, std::uint64_t>({}, {});
  use_map<NodeId, std::string>({}, {});
  use_map<LogId, std::uint64_t>({}, {});
  std::ranges::sort(texts);
  if (std::ranges::find(texts, text) != texts.end())
    text = text + "a" + text + 'a' + std::to_string(1);
  text = "a" + text + (text + text) + std::to_string(std::ranges::count(texts, text));
  bytes.insert(bytes.end(), ByteView(bytes).begin(), ByteView(bytes).end());
  bytes.assign(text.begin(), text.end());
}

}  // namespace dunlin::precompiled
#endif
