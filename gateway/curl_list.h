#pragma once

#include <curl/curl.h>

#include <memory>
#include <string>
#include <vector>

namespace dunlin::gateway {

using CurlList = std::unique_ptr<curl_slist, decltype(&curl_slist_free_all)>;

// Copies texts into the kind of list that libcurl takes for headers and recipients.
inline CurlList curl_list_of(const std::vector<std::string>& texts) {
  curl_slist* list = nullptr;
  for (const std::string& text : texts) list = curl_slist_append(list, text.c_str());
  return {list, curl_slist_free_all};
}

}  // namespace dunlin::gateway
